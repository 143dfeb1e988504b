package handfast.junit;

import static java.nio.charset.StandardCharsets.UTF_8;

import handfast.Handfast;
import handfast.HandfastException;
import java.io.IOException;
import java.io.InputStream;
import java.net.HttpURLConnection;
import java.net.Proxy;
import java.net.URI;
import java.time.Duration;
import java.util.Collection;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;

/** The one test server of this JVM. Cached Spring contexts outlive a test, so it is reset instead of replaced. */
final class SharedServer {
    private static final Duration PATIENCE = Duration.ofSeconds(60);
    private static final long PAUSE_MS = 10;
    private static SharedServer instance;

    /** The number of messages in some queues, and the most deliveries among their first ones. */
    record Backlog(long messages, long deliveries) { }

    /** Null for the server in {@code HANDFAST_TEST_SERVER}. */
    private final PrivateServer process;
    private final String url;
    private final Handfast client;

    private SharedServer() throws IOException {
        String named = variable("HANDFAST_TEST_SERVER", null);
        process = named == null ? new PrivateServer(variable("HANDFAST_PROGRAM", "handfast")) : null;
        url = named == null ? process.url() : named.replaceFirst("/$", "");
        client = Handfast.connect(url, "");
        // Only a test server allows this, so no client is led to another kind.
        reset();
        Handfast.redirectAllClients(url);
    }

    static synchronized SharedServer get() {
        if (instance == null) {
            try {
                instance = new SharedServer();
            } catch (IOException error) {
                throw new IllegalStateException("there is no test server: " + error.getMessage() + "; put a current "
                    + "handfast on the PATH or into HANDFAST_PROGRAM, or set HANDFAST_TEST_SERVER to the URL of a "
                    + "`handfast serve --for-tests`", error);
            }
        }
        return instance;
    }

    private static String variable(String name, String otherwise) {
        String value = System.getenv(name);
        return value == null || value.isBlank() ? otherwise : value.strip();
    }

    String url() {
        return url;
    }

    Handfast client() {
        return client;
    }

    void reset() throws IOException {
        post("reset", "json", new byte[0]);
    }

    /** Applies the part of a file that is safe in a test, so that it can be the file of production. */
    void define(byte[] file) throws IOException {
        post("definitions", "toml", file);
    }

    /** Returns once transactions can use the database. */
    void register(Database database) throws IOException, InterruptedException {
        if (process != null) {
            process.setSecret(database.resource(), database.secret());
        }
        client.applyDefinitions(database.definition().getBytes(UTF_8));
        for (long began = System.nanoTime();; Thread.sleep(PAUSE_MS)) {
            try {
                client.checkResource(database.resource());
                return;
            } catch (HandfastException error) {
                if (!error.isRetryable() || System.nanoTime() - began > PATIENCE.toNanos()) {
                    throw error;
                }
            }
        }
    }

    /** Waits for the messages that are on their way to these queues, and ends their retry delays and rate limits. */
    Backlog settle(Collection<String> queues) throws IOException {
        String names = queues.stream().map(Texts::quoted).collect(Collectors.joining(","));
        String answer = post("settle", "json", ("{\"queues\":[" + names + "]}").getBytes(UTF_8));
        return new Backlog(number(answer, "messages"), number(answer, "deliveries"));
    }

    private long number(String answer, String field) throws IOException {
        Matcher found = Pattern.compile('"' + field + "\":\\s*(\\d{1,18})").matcher(answer);
        if (!found.find()) {
            throw new IOException(url + " has answered without the field " + field + ": " + answer);
        }
        return Long.parseLong(found.group(1));
    }

    private String post(String route, String format, byte[] content) throws IOException {
        URI uri = URI.create(url + "/v1/test/" + route);
        HttpURLConnection http = (HttpURLConnection) uri.toURL().openConnection(Proxy.NO_PROXY);
        http.setRequestProperty("Content-Type", "application/" + format);
        http.setRequestProperty("Accept", "application/json");
        http.setConnectTimeout((int) PATIENCE.toMillis());
        http.setReadTimeout((int) PATIENCE.toMillis());
        http.setDoOutput(true);
        http.getOutputStream().write(content);
        boolean isDone = http.getResponseCode() < HttpURLConnection.HTTP_MULT_CHOICE;
        try (InputStream body = isDone ? http.getInputStream() : http.getErrorStream()) {
            String answer = body == null ? "" : new String(body.readAllBytes(), UTF_8);
            if (!isDone) {
                throw new IOException(uri + " has answered " + http.getResponseCode() + " " + answer);
            }
            return answer;
        }
    }
}
