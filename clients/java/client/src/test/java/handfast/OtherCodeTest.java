package handfast;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.List;
import java.util.function.Consumer;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.api.io.TempDir;

/** Code that ends the transaction of a joined connection behind Handfast's back. */
class OtherCodeTest {
    private static final Duration WAIT = Duration.ofMinutes(1);

    private TestServer server;

    @BeforeEach
    void start(@TempDir Path directory) throws Exception {
        server = new TestServer(directory);
    }

    @AfterEach
    void stop() throws IOException {
        server.close();
    }

    @Test
    void sqlite(@TempDir Path directory) throws Exception {
        String url = "sqlite:" + directory.resolve("shop.db");
        try (Connection connection = DriverManager.getConnection(TestDatabase.jdbcUrl(url))) {
            execute(connection, "create table booking (body text)");
        }
        server.addResource("sqlite", "--database", url);
        assertNothingIsLost("sqlite", url, "rollback", "begin");
    }

    @Test
    void postgres() throws Exception {
        try (TestDatabase database = TestDatabase.postgres()) {
            server.addResource("marker", "--database", database.url());
            database.column("create database stock");
            String stock = database.url().replaceFirst("postgres$", "stock");
            try (Connection connection = DriverManager.getConnection(TestDatabase.jdbcUrl(stock))) {
                execute(connection, "create table booking (body text)");
            }
            server.addResource("two-phase", "--database", stock, "--two-phase");
            for (String sql : List.of("rollback", "select 1 / 0")) {
                assertNothingIsLost("marker", database.url(), sql);
            }
            assertNothingIsLost("two-phase", stock, "select 1 / 0");
            // The transaction is gone before the commit request, and may as well have committed.
            assertEquals(List.of(), server.texts(failCommit("two-phase", stock, "rollback")));
            assertEquals(List.of("order"), server.texts("dead-letter"));
        }
    }

    @Test
    @EnabledIfEnvironmentVariable(named = "HANDFAST_MYSQL", matches = ".+")
    void mysql() throws Exception {
        try (TestDatabase database = TestDatabase.mysql(); Connection connection = database.connect();
            Transaction tx = server.client().begin()) {
            server.addResource("mysql", "--database", database.url());
            assertNothingIsLost("mysql", database.url(), "rollback");
            String queue = server.queue("order");
            TestDatabase.book(tx.join("mysql", connection), tx.receive(queue, WAIT).text());
            assertThrows(SQLException.class, () -> TestDatabase.book(connection, "bad"));
            execute(connection, "start transaction");
            assertFalse(assertThrows(RolledBackException.class, tx::commit).isRetryable());
            assertEquals(List.of("order"), database.bookings());
            assertEquals(List.of(), server.texts(queue));
        }
    }

    private void assertNothingIsLost(String resource, String url, String... statements) throws Exception {
        assertEquals(List.of("order"), server.texts(failCommit(resource, url, statements)));
    }

    /** Runs the statements just before the commit or prepare. Returns the queue of the transaction's message. */
    private String failCommit(String resource, String url, String... statements) throws Exception {
        String queue = server.queue("order");
        try (Connection connection = DriverManager.getConnection(TestDatabase.jdbcUrl(url));
            Transaction tx = server.client().begin()) {
            boolean[] armed = {false};
            Connection watched = watched(Connection.class, connection, sql -> {
                if (armed[0] && sql.matches(".*(COMMIT|PREPARE TRANSACTION).*")) {
                    armed[0] = false;
                    List.of(statements).forEach(each -> attempt(connection, each));
                }
            });
            TestDatabase.book(tx.join(resource, watched), tx.receive(queue, WAIT).text());
            armed[0] = true;
            assertThrows(RolledBackException.class, tx::commit);
        }
        return queue;
    }

    /** Reports the text of each plain statement before it runs. */
    private static <T> T watched(Class<T> type, T target, Consumer<String> before) {
        ClassLoader loader = OtherCodeTest.class.getClassLoader();
        return type.cast(Proxy.newProxyInstance(loader, new Class<?>[] {type}, (proxy, method, arguments) -> {
            if ("execute".equals(method.getName())) {
                before.accept((String) arguments[0]);
            }
            try {
                Object result = method.invoke(target, arguments);
                return "createStatement".equals(method.getName())
                    ? watched(Statement.class, (Statement) result, before) : result;
            } catch (InvocationTargetException error) {
                throw error.getCause();
            }
        }));
    }

    private static void attempt(Connection connection, String sql) {
        try {
            execute(connection, sql);
        } catch (SQLException error) {
            assertEquals("22012", error.getSQLState());
        }
    }

    private static void execute(Connection connection, String sql) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            statement.execute(sql);
        }
    }
}
