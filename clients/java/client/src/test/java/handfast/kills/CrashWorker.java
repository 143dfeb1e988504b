package handfast.kills;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import handfast.Handfast;
import handfast.HandfastException;
import handfast.Message;
import handfast.NotCommittedException;
import handfast.Received;
import handfast.RolledBackException;
import handfast.TestDatabase;
import handfast.Transaction;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Deque;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.locks.LockSupport;
import java.util.zip.CRC32C;

/**
 * The worker that {@code handfast crash-test --program} runs, kills and checks. It receives orders, inserts and
 * forwards each, and records its requests and responses.
 */
public final class CrashWorker {
    private static final JsonObject TEST =
        JsonParser.parseString(System.getenv("HANDFAST_CRASH_TEST")).getAsJsonObject();
    private static final boolean UNTIL_EMPTY = TEST.get("until_empty").getAsBoolean();
    /** The header that names the transaction which has sent a message on. */
    private static final String SENT_BY = "handfast-crash-test-transaction";
    private static final Gson GSON = new GsonBuilder().serializeNulls().create();

    private static volatile boolean stopped;

    private final Handfast hf;
    private final OutputStream history;
    private final String process;

    private CrashWorker(Handfast hf, int number) throws IOException {
        this.hf = hf;
        history = new FileOutputStream(setting("history"), true);
        process = Path.of(setting("history")).getFileName().toString().split("\\.")[0] + "." + number;
    }

    public static void main(String[] arguments) throws IOException {
        Handfast hf = Handfast.connect();
        Deque<CompletableFuture<Void>> workers = new ConcurrentLinkedDeque<>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopped = true;
            workers.forEach(CompletableFuture::join);
            Runtime.getRuntime().halt(0);
        }));
        for (int number = 1; number <= TEST.get("workers").getAsInt(); number++) {
            CrashWorker worker = new CrashWorker(hf, number);
            workers.add(CompletableFuture.runAsync(worker::work, task -> new Thread(task).start()));
        }
    }

    private static String setting(String name) {
        return TEST.get(name).getAsString();
    }

    private void work() {
        while (!stopped) {
            try (Connection connection = DriverManager.getConnection(TestDatabase.jdbcUrl(setting("database")))) {
                while (!stopped) {
                    if (!turn(connection) && UNTIL_EMPTY) {
                        return;
                    }
                }
            } catch (SQLException | HandfastException error) {
                // The server or the database is away, or it has refused the message.
                System.err.println(error);
                LockSupport.parkNanos(20_000_000);
            }
        }
    }

    /** Returns false if there was no message. */
    private boolean turn(Connection connection) throws SQLException {
        try (Transaction tx = hf.begin()) {
            tell("invoke", "receive", null, "queue", "orders", "message", null);
            Received order = tx.receive("orders", Duration.ofSeconds(UNTIL_EMPTY ? 5 : 1));
            if (order == null) {
                tell("ok", "receive", null, "queue", "orders", "message", null);
                return false;
            }
            tell("ok", "begin", tx.id());
            tell("ok", "receive", tx.id(), "queue", "orders", "message", told(order, null));
            try {
                handle(tx, order, tx.join("ledger", connection));
            } catch (SQLException | HandfastException error) {
                tell("invoke", "rollback", tx.id());
                throw error;
            }
            tell("invoke", "commit", tx.id());
            try {
                tx.commit();
            } catch (NotCommittedException error) {
                tell(error instanceof RolledBackException ? "fail" : "unknown", "commit", tx.id());
                throw error;
            }
            tell("ok", "commit", tx.id());
            return true;
        }
    }

    private void handle(Transaction tx, Received order, Connection db) throws SQLException {
        String key = new String(order.correlationId(), UTF_8);
        Map<String, String> row = Map.of("key", key, "by", tx.id());
        tell("invoke", "write", tx.id(), "resource", "ledger", "row", row);
        JsonObject values = JsonParser.parseString(order.text()).getAsJsonObject();
        insert(db, setting("table") + " (message, transaction_id)", key, tx.id());
        insert(db, setting("orders") + " (id, amount)", value(values.get("id")), value(values.get("amount")));
        tell("ok", "write", tx.id(), "resource", "ledger", "row", row);
        tell("invoke", "send", tx.id(), "queue", "shipments", "message", told(order, tx.id()));
        tx.send("shipments", Message.bytes(order.body()).withCorrelationId(key).withHeader(SENT_BY, tx.id()));
        tell("ok", "send", tx.id(), "queue", "shipments", "message", told(order, tx.id()));
    }

    private static Object value(JsonElement json) {
        if (json == null || json.isJsonNull()) {
            return null;
        }
        return json.getAsJsonPrimitive().isNumber() ? json.getAsBigDecimal() : json.getAsString();
    }

    private static void insert(Connection db, String into, Object first, Object second) throws SQLException {
        try (PreparedStatement insert = db.prepareStatement("insert into " + into + " values (?, ?)")) {
            insert.setObject(1, first);
            insert.setObject(2, second);
            insert.executeUpdate();
        }
    }

    /** Describes the order, or the copy that the transaction {@code by} sends on. */
    private static Map<String, Object> told(Received order, String by) {
        CRC32C digest = new CRC32C();
        digest.update(order.body());
        String key = new String(order.correlationId(), UTF_8);
        return by == null ? Map.of("key", key, "digest", digest.getValue())
            : Map.of("key", key, "digest", digest.getValue(), "by", by);
    }

    /** Appends one line to the history. It stays, even if the process is killed right after. */
    private void tell(String type, String op, String transaction, Object... namesAndValues) {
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
