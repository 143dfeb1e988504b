package handfast.junit;

import handfast.Handfast;
import handfast.PeekOptions;
import handfast.ReceiveOptions;
import handfast.Received;
import handfast.Transaction;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import org.junit.jupiter.api.extension.BeforeEachCallback;
import org.junit.jupiter.api.extension.BeforeTestExecutionCallback;
import org.junit.jupiter.api.extension.ExtensionContext;

/**
 * Gives each test an empty server with the application's definitions and the test's database. With the Spring Boot
 * starter it is a bean of every {@code @SpringBootTest}. Elsewhere, put it into a {@code @RegisterExtension} field.
 *
 * <p>The first fixture starts the program in {@code HANDFAST_PROGRAM} or on the {@code PATH}, unless
 * {@code HANDFAST_TEST_SERVER} has the URL of a {@code handfast serve --for-tests}. From then on, every client and JMS
 * connection of the JVM uses that server, whatever its own URL. So the tests of one JVM must not run in parallel.
 */
public class HandfastFixture implements BeforeEachCallback, BeforeTestExecutionCallback {
    private static final int PAGE = 1_000;

    /** The application's work for one message. */
    @FunctionalInterface
    public interface Handler {
        /** The transaction has received the message, and commits when this returns. */
        void handle(Transaction tx, Received message) throws Exception;
    }

    private final SharedServer server = SharedServer.get();
    private final List<Callable<byte[]>> files = new ArrayList<>();
    private final List<Database> databases = new ArrayList<>();

    /** Creates the queues and subscriptions of this file before each test. Its users and resources are left out. */
    public HandfastFixture definitions(Path file) {
        return definitions(() -> Files.readAllBytes(file));
    }

    final HandfastFixture definitions(Callable<byte[]> file) {
        files.add(file);
        return this;
    }

    /** Registers PostgreSQL, MariaDB, MySQL or a SQLite file before each test. The URL may have user and password. */
    public HandfastFixture database(String resource, String jdbcUrl) {
        return database(resource, jdbcUrl, null, null);
    }

    /** The same with a user and a password. A server in {@code HANDFAST_TEST_SERVER} must have the password itself. */
    public HandfastFixture database(String resource, String jdbcUrl, String user, String password) {
        databases.add(new Database(resource, jdbcUrl, user, password));
        return this;
    }

    /** Returns the URL of the test server, for other processes. */
    public String url() {
        return server.url();
    }

    /** Returns a client that all tests share. */
    public Handfast client() {
        return server.client();
    }

    /** Returns a queue's unlocked messages, once those of committed transactions have arrived. It ends retry delays. */
    public List<Received> messages(String queue) throws IOException {
        server.settle(List.of(queue));
        List<Received> all = new ArrayList<>();
        PeekOptions next = PeekOptions.first(PAGE);
        while (all.addAll(client().peek(queue, next))) {
            next = PeekOptions.first(PAGE).after(all.get(all.size() - 1).place());
        }
        return all;
    }

    /** Returns the bodies of {@link #messages} as text. */
    public List<String> texts(String queue) throws IOException {
        return messages(queue).stream().map(Received::text).toList();
    }

    /**
     * Runs the Spring application's listeners on this thread until their queues are empty. It skips retry delays and
     * rate limits, and leaves scheduled messages.
     *
     * @throws Exception the first of a listener, other than a {@link handfast.RequestedRollbackException}
     * @throws AssertionError after 100 deliveries of one message, or if no listener gets the remaining messages
     */
    public void drain() throws Exception {
        new Drain(server, listeners()).run();
    }

    /** The same for one queue and its handler. */
    public void drain(String queue, Handler handler) throws Exception {
        Callable<Boolean> next = () -> client().transaction(tx -> {
            Received message = tx.receive(queue, ReceiveOptions.waiting(Duration.ZERO));
            if (message != null) {
                handler.handle(tx, message);
            }
            return message != null;
        });
        new Drain(server, List.of(new Drain.Consumer(List.of(queue), next))).run();
    }

    List<Drain.Consumer> listeners() {
        throw new IllegalStateException(
            "only the fixture that a @SpringBootTest injects has listeners; call drain(queue, handler)");
    }

    @Override
    public void beforeEach(ExtensionContext context) throws Exception {
        reset();
    }

    @Override
    public void beforeTestExecution(ExtensionContext context) throws Exception {
        resetIfTablesAreGone();
    }

    void reset() throws Exception {
        server.reset();
        for (Callable<byte[]> file : files) {
            server.define(file.call());
        }
        for (Database database : databases) {
            server.register(database);
        }
    }

    /** Follows the test's own setup, which may have dropped or emptied all tables. */
    final void resetIfTablesAreGone() throws Exception {
        for (Database database : databases) {
            if (database.lacksTables()) {
                reset();
            }
        }
    }
}
