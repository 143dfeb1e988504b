package handfast.junit;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Comparator;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;

/** A server process on a free loopback port, which ends with the JVM. */
final class PrivateServer {
    private static final String READY = "listening on ";
    private static final long START_SECONDS = 60;

    private final Path directory = Files.createTempDirectory("handfast-test-");
    private final Path secrets = Files.createDirectory(directory.resolve("secrets"));
    private final String url;
    private volatile Process process;

    PrivateServer(String program) throws IOException {
        Runtime.getRuntime().addShutdownHook(new Thread(this::remove));
        Path log = directory.resolve("log");
        ProcessBuilder builder = new ProcessBuilder(program, "serve", "--data", directory.resolve("data").toString(),
            "--listen", "127.0.0.1:0", "--reserve", "256MiB").redirectError(log.toFile());
        // The developer's own settings could name a cluster to join.
        Map<String, String> environment = builder.environment();
        environment.keySet().removeIf(name -> name.startsWith("HANDFAST_") && !name.startsWith("HANDFAST_PASSWORD_"));
        environment.putAll(Map.of("HANDFAST_FOR_TESTS", "true", "HANDFAST_SECRETS", secrets.toString()));
        process = builder.start();
        String line = CompletableFuture.supplyAsync(() -> process.inputReader().lines().findFirst().orElse(""))
            .completeOnTimeout("", START_SECONDS, TimeUnit.SECONDS).join();
        if (!line.startsWith(READY)) {
            throw new IOException(program + " does not start: " + Files.readString(log));
        }
        url = line.substring(READY.length()).strip();
    }

    String url() {
        return url;
    }

    /** Writes a resource's secret file, or removes it for null. */
    void setSecret(String resource, String content) throws IOException {
        if (content == null) {
            Files.deleteIfExists(secrets.resolve(resource));
        } else {
            Files.writeString(secrets.resolve(resource), content);
        }
    }

    private void remove() {
        if (process != null) {
            process.destroyForcibly().onExit().join();
        }
        try (Stream<Path> files = Files.walk(directory)) {
            for (Path file : files.sorted(Comparator.reverseOrder()).toList()) {
                Files.delete(file);
            }
        } catch (IOException error) {
            System.getLogger("handfast").log(System.Logger.Level.WARNING, "could not remove " + directory, error);
        }
    }
}
