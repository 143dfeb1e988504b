package handfast.kills;

import static handfast.TestHistory.SENT_BY;
import static handfast.TestHistory.SETTINGS;
import static handfast.TestHistory.setting;
import static handfast.TestHistory.value;
import static java.nio.charset.StandardCharsets.UTF_8;

import handfast.Handfast;
import handfast.HandfastException;
import handfast.Message;
import handfast.NotCommittedException;
import handfast.Received;
import handfast.RolledBackException;
import handfast.TestDatabase;
import handfast.TestHandler;
import handfast.TestHistory;
import handfast.Transaction;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Deque;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentLinkedDeque;
import java.util.concurrent.locks.LockSupport;

/**
 * The worker that {@code handfast crash-test --program} runs, kills and checks. It receives orders, inserts and
 * forwards each, and records its requests and responses.
 */
public final class CrashWorker {
    private static final boolean UNTIL_EMPTY = SETTINGS.get("until_empty").getAsBoolean();
    private static final boolean IS_ODBC = setting("database").startsWith("odbc:");

    /** Workers keep their own driver, so a data source needs its URL in a variable. */
    private static final String DATABASE =
        IS_ODBC ? System.getenv("HANDFAST_TEST_WORKER_DATABASE") : setting("database");

    private static volatile boolean stopped;

    private final Handfast hf;
    private final TestHistory history;

    private CrashWorker(Handfast hf, int number) {
        this.hf = hf;
        history = new TestHistory(number);
    }

    public static void main(String[] arguments) {
        Handfast hf = Handfast.connect();
        Deque<CompletableFuture<Void>> workers = new ConcurrentLinkedDeque<>();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            stopped = true;
            workers.forEach(CompletableFuture::join);
            Runtime.getRuntime().halt(0);
        }));
        for (int number = 1; number <= SETTINGS.get("workers").getAsInt(); number++) {
            CrashWorker worker = new CrashWorker(hf, number);
            workers.add(CompletableFuture.runAsync(worker::work, task -> new Thread(task).start()));
        }
    }

    private void work() {
        while (!stopped) {
            try (Connection connection = DriverManager.getConnection(TestDatabase.jdbcUrl(DATABASE))) {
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
            history.tell("invoke", "receive", null, "queue", "orders", "message", null);
            Received order = tx.receive("orders", Duration.ofSeconds(UNTIL_EMPTY ? 5 : 1));
            if (order == null) {
                history.tell("ok", "receive", null, "queue", "orders", "message", null);
                return false;
            }
            history.tell("ok", "begin", tx.id());
            history.tell("ok", "receive", tx.id(), "queue", "orders", "message", told(order, null));
            try {
                if (IS_ODBC) {
                    connection.setAutoCommit(false);
                    tx.within("ledger", sql -> TestHandler.run(connection, sql), () -> handle(tx, order, connection));
                } else {
                    handle(tx, order, tx.join("ledger", connection));
                }
            } catch (SQLException | HandfastException error) {
                history.tell("invoke", "rollback", tx.id());
                if (IS_ODBC) {
                    endAtDatabase(connection::rollback);
                }
                throw error;
            }
            history.tell("invoke", "commit", tx.id());
            if (IS_ODBC) {
                endAtDatabase(connection::commit);
            }
            try {
                tx.commit();
            } catch (NotCommittedException error) {
                history.tell(error instanceof RolledBackException ? "fail" : "unknown", "commit", tx.id());
                throw error;
            }
            history.tell("ok", "commit", tx.id());
            return true;
        }
    }

    private void handle(Transaction tx, Received order, Connection db) throws SQLException {
        String key = new String(order.correlationId(), UTF_8);
        Map<String, String> row = Map.of("key", key, "by", tx.id());
        history.tell("invoke", "write", tx.id(), "resource", "ledger", "row", row);
        insert(db, setting("table") + " (message, transaction_id)", key, tx.id());
        insert(db, setting("orders") + " (id, amount)", value(order.text(), "id"), value(order.text(), "amount"));
        history.tell("ok", "write", tx.id(), "resource", "ledger", "row", row);
        history.tell("invoke", "send", tx.id(), "queue", "shipments", "message", told(order, tx.id()));
        tx.send("shipments", Message.bytes(order.body()).withCorrelationId(key).withHeader(SENT_BY, tx.id()));
        history.tell("ok", "send", tx.id(), "queue", "shipments", "message", told(order, tx.id()));
    }

    /** After an error, the end of Handfast's transaction reports what the database has done. */
    private static void endAtDatabase(Transaction.Action<SQLException> end) {
        try {
            end.run();
        } catch (SQLException error) {
            System.err.println(error);
        }
    }

    private static void insert(Connection db, String into, Object first, Object second) throws SQLException {
        try (PreparedStatement insert = db.prepareStatement("insert into " + into + " values (?, ?)")) {
            insert.setObject(1, first);
            insert.setObject(2, second);
            insert.executeUpdate();
        }
    }

    private static Map<String, Object> told(Received order, String by) {
        return TestHistory.told(new String(order.correlationId(), UTF_8), order.body(), by);
    }
}
