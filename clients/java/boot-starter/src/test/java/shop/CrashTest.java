package shop;

import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.Child;
import handfast.TestServer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.stream.IntStream;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Kills the application of the Spring guide, its server and its database. */
@EnabledIfEnvironmentVariable(named = "HANDFAST_NIGHTLY", matches = ".+")
class CrashTest {
    @ParameterizedTest
    @ValueSource(strings = {"jdbc", "jpa"})
    void theListenerPassesWithItsPlan(String profile, @TempDir Path directory) throws Exception {
        String plan = Files.readString(Path.of("target/test-classes/crash-test.toml"));
        String command = "'" + String.join("' '", Child.java(Shop.class, "--spring.profiles.active=" + profile)) + "'";
        Files.writeString(directory.resolve("plan.toml"), plan.replace("java -jar target/shop.jar", command));
        Files.writeString(directory.resolve("schema.sql"), "create table booking (body text)");
        Files.write(directory.resolve("orders.txt"), IntStream.range(0, 5_000).mapToObj(n -> "order " + n).toList());
        String output = Child.run(List.of(TestServer.program(), "crash-test", "--plan", directory + "/plan.toml",
            "--kills", System.getenv().getOrDefault("HANDFAST_KILLS", "200"), "--dir", directory + "/report"));
        assertTrue(output.contains("PASSED"), output);
    }
}
