package handfast.spring;

import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.Child;
import handfast.TestDatabase;
import handfast.TestServer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;

/** Runs {@code handfast crash-test} with {@link CrashWorker}, and with the plan of the guide. */
@EnabledIfEnvironmentVariable(named = "HANDFAST_NIGHTLY", matches = ".+")
class CrashTest {
    @Test
    void everythingHolds() throws Exception {
        String report = Path.of("target", "crash-test").toAbsolutePath().toString();
        Child.run(List.of("rm", "-rf", report));
        try (TestDatabase database = TestDatabase.postgres()) {
            String output = Child.run(List.of(TestServer.program(), "crash-test", "--workers", "4",
                "--program", String.join(" ", Child.java(CrashWorker.class)), "--postgres", database.url(),
                "--kills", System.getenv().getOrDefault("HANDFAST_KILLS", "200"), "--dir", report));
            assertTrue(output.contains("Everything holds."), output);
        }
    }

    @Test
    void theListenerOfTheGuidePassesWithItsPlan(@TempDir Path directory) throws Exception {
        String guide = Files.readString(Path.of("../../../docs/guides/crash-testing.md"));
        String plan = Stream.of(guide.split("```(toml)?")).filter(block -> block.contains("shop.jar")).findAny().get();
        String command = "'" + String.join("' '", Child.java(Application.class)) + "'";
        Files.writeString(directory.resolve("plan.toml"), plan.replace("java -jar target/shop.jar", command));
        Files.writeString(directory.resolve("schema.sql"), "create table booking (body text)");
        Files.write(directory.resolve("orders.txt"), IntStream.range(0, 60).mapToObj(n -> "order " + n).toList());
        String output = Child.run(List.of(TestServer.program(), "crash-test", "--plan", directory + "/plan.toml",
            "--kills", "8", "--dir", directory + "/report"));
        assertTrue(output.contains("PASSED"), output);
    }

    /** Starts {@link Shop} with the settings that Spring Boot would read. */
    public static final class Application {
        private Application() { }

        public static void main(String[] arguments) {
            System.setProperty("handfast.url", System.getenv("HANDFAST_SERVER"));
            System.setProperty("jdbc.url", System.getenv("SPRING_DATASOURCE_URL"));
            new AnnotationConfigApplicationContext(Shop.class, Shop.Orders.class).registerShutdownHook();
        }
    }
}
