package handfast;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.zip.CRC32C;

/** The settings that {@code handfast crash-test --program} gives a worker, and the history that it wants from it. */
public final class TestHistory {
    public static final JsonObject SETTINGS =
        JsonParser.parseString(System.getenv("HANDFAST_CRASH_TEST")).getAsJsonObject();
    /** The header that names the transaction which has sent a message on. */
    public static final String SENT_BY = "handfast-crash-test-transaction";

    private static final Gson GSON = new GsonBuilder().serializeNulls().create();

    private final OutputStream history;
    private final String process;

    public TestHistory(int worker) {
        try {
            history = new FileOutputStream(setting("history"), true);
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        process = Path.of(setting("history")).getFileName().toString().split("\\.")[0] + "." + worker;
    }

    public static String setting(String name) {
        return SETTINGS.get(name).getAsString();
    }

    /** Returns a field of an order as a statement's parameter. */
    public static Object value(String order, String field) {
        JsonElement json = JsonParser.parseString(order).getAsJsonObject().get(field);
        if (json == null || json.isJsonNull()) {
            return null;
        }
        return json.getAsJsonPrimitive().isNumber() ? json.getAsBigDecimal() : json.getAsString();
    }

    /** Describes the order, or the copy that the transaction {@code by} sends on. */
    public static Map<String, Object> told(String key, byte[] body, String by) {
        CRC32C digest = new CRC32C();
        digest.update(body);
        return by == null ? Map.of("key", key, "digest", digest.getValue())
            : Map.of("key", key, "digest", digest.getValue(), "by", by);
    }

    /** Appends one line to the history. It stays, even if the process is killed right after. */
    public void tell(String type, String op, String transaction, Object... namesAndValues) {
        Map<Object, Object> fields = new HashMap<>();
        fields.put("transaction", transaction);
        for (int at = 0; at < namesAndValues.length; at += 2) {
            fields.put(namesAndValues[at], namesAndValues[at + 1]);
        }
        // On Linux this is the monotonic clock that all processes share.
        Object line =
            Map.of("at", System.nanoTime() / 1_000, "process", process, "type", type, "op", Map.of(op, fields));
        try {
            history.write((GSON.toJson(line) + "\n").getBytes(UTF_8));
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }
}
