package handfast.acceptance;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;

/** An {@link ArtemisBroker} in a process of its own, which ends with this one. */
record ArtemisProcess(Process process, String url) implements AutoCloseable {
    private static final String LIBAIO = "libartemis-native-64.so";

    static ArtemisProcess start(Path directory, List<String> queues) throws IOException {
        // Artemis recommends its journal with libaio, and falls back to NIO where this library does not load.
        try (InputStream library = ArtemisProcess.class.getResourceAsStream("/lib/linux-x86_64/" + LIBAIO)) {
            Files.copy(library, directory.resolve(LIBAIO));
        }
        List<String> command = new ArrayList<>(List.of(System.getProperty("java.home") + "/bin/java", "-Xms512M",
            "-Xmx2G", "-Djava.library.path=" + directory, "-cp", System.getProperty("java.class.path"),
            ArtemisProcess.class.getName(), directory.resolve("artemis").toString()));
        command.addAll(queues);
        Process process = new ProcessBuilder(command).redirectError(ProcessBuilder.Redirect.INHERIT).start();
        BufferedReader output = process.inputReader();
        return new ArtemisProcess(process, output.lines().filter(line -> line.startsWith("tcp://")).findFirst()
            .orElseThrow(() -> new IOException("Artemis has not started")));
    }

    /** Takes the directory and the queues, prints the URL, and serves until its input ends. */
    public static void main(String[] arguments) throws Exception {
        var parent = System.out;
        System.setOut(System.err);
        ArtemisBroker broker = new ArtemisBroker(Path.of(arguments[0]));
        try {
            for (String queue : List.of(arguments).subList(1, arguments.length)) {
                broker.createQueue(queue);
            }
            System.err.println(broker);
            parent.println(broker.url());
            System.in.readAllBytes();
        } finally {
            broker.stop();
        }
    }

    @Override
    public void close() {
        process.destroyForcibly().onExit().join();
    }
}
