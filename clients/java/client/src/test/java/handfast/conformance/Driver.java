package handfast.conformance;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonParser;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;

/**
 * The program through which the conformance suite calls this client. {@code clients/conformance/README.md} has its
 * protocol. Each command runs in a thread of its own, and is aborted by an interrupt.
 */
public final class Driver {
    private static final Gson GSON = new GsonBuilder().serializeNulls().create();

    private final Commands commands = new Commands(this);
    private final Map<Long, Thread> running = new ConcurrentHashMap<>();
    private final Map<Long, Throwable> errors = new ConcurrentHashMap<>();

    private Driver() { }

    public static void main(String[] arguments) throws IOException {
        Driver driver = new Driver();
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            Command command = new Command(JsonParser.parseString(line).getAsJsonObject());
            Thread thread = new Thread(() -> driver.respond(command));
            thread.setDaemon(true);
            driver.running.put(command.number("id"), thread);
            thread.start();
        }
        System.exit(0);
    }

    private void respond(Command command) {
        long id = command.number("id");
        Map<String, Object> answer = new HashMap<>(Map.of("id", id));
        try {
            answer.put("ok", commands.run(command));
        } catch (Exception | AssertionError | LinkageError error) {
            errors.put(id, error);
            answer.putAll(Values.failure(error));
        }
        running.remove(id);
        synchronized (System.out) {
            System.out.writeBytes((GSON.toJson(answer) + "\n").getBytes(UTF_8));
            System.out.flush();
        }
    }

    void abort(long id) {
        Optional.ofNullable(running.get(id)).ifPresent(Thread::interrupt);
    }

    Throwable errorOf(long id) {
        return errors.get(id);
    }
}
