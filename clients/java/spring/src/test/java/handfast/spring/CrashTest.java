package handfast.spring;

import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.Child;
import handfast.TestDatabase;
import handfast.TestServer;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;

/** Runs {@code handfast crash-test} with {@link CrashWorker}. */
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
}
