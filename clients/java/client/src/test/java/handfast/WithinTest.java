package handfast;

import static handfast.TestDatabase.book;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.nio.file.Path;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.SQLTimeoutException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.api.io.TempDir;
import org.sqlite.SQLiteDataSource;

/** {@code within} with JDBC's own transactions, which the conformance suite does not use. */
class WithinTest {
    private final SQLiteDataSource dataSource = new SQLiteDataSource();
    private TestServer server;
    private Handfast hf;

    @BeforeEach
    void start(@TempDir Path directory) throws Exception {
        String url = "sqlite:" + directory.resolve("shop.db");
        dataSource.setUrl(TestDatabase.jdbcUrl(url));
        try (Connection db = dataSource.getConnection(); Statement sql = db.createStatement()) {
            sql.execute("create table booking (body text)");
        }
        server = new TestServer(directory);
        server.addResource("shop", "--database", url);
        hf = server.client();
        List.of("orders", "shipments").forEach(hf::createQueue);
        hf.send("orders", Message.text("lamp"));
    }

    @AfterEach
    void stop() {
        server.close();
    }

    private Transaction receive() {
        Transaction tx = hf.begin();
        tx.receive("orders", Duration.ofMinutes(1));
        return tx;
    }

    private Connection begin() throws SQLException {
        Connection db = dataSource.getConnection();
        db.setAutoCommit(false);
        return db;
    }

    private void assertShipped() throws Exception {
        assertEquals(List.of(List.of(), List.of("lamp")), List.of(server.texts("orders"), server.texts("shipments")));
        try (Connection db = dataSource.getConnection();
                ResultSet rows = db.createStatement().executeQuery("select group_concat(body) from booking")) {
            assertEquals("lamp", rows.getString(1));
        }
    }

    /** The Java guide quotes these lines. */
    @Test
    void messagesFollowTheCommitOfTheConnection() throws Exception {
        try (Transaction tx = hf.begin()) {
            Received order = tx.receive("orders", Duration.ofSeconds(5));
            try (Connection db = dataSource.getConnection(); Statement sql = db.createStatement()) {
                db.setAutoCommit(false);
                tx.within("shop", sql::execute, () -> {
                    book(db, order.text());
                    tx.send("shipments", Message.text(order.text()));
                });
                db.commit();
            }
            tx.commit();
        }
        assertShipped();
    }

    @Test
    void aSendLeavesTheResultAndTheBatchOfTheExecutorsStatementAlone() throws Exception {
        try (Transaction tx = receive(); Connection db = begin(); Statement sql = db.createStatement()) {
            tx.within("shop", sql::execute, () -> {
                ResultSet rows = sql.executeQuery("values ('lamp'), ('desk')");
                while (rows.next()) {
                    tx.send("shipments", Message.text(rows.getString(1)));
                }
                sql.addBatch("insert into booking values ('lamp')");
                tx.send("shipments", Message.text("chair"));
                assertEquals(1, sql.executeBatch().length);
            });
            db.commit();
            tx.commit();
        }
        assertEquals(List.of("lamp", "desk", "chair"), server.texts("shipments"));
    }

    @Test
    void anotherThreadSendsWithoutAnExecutorThatMayDependOnItsThread() throws Exception {
        try (Transaction tx = receive(); Connection db = begin()) {
            ThreadLocal<Statement> bound = new ThreadLocal<>();
            bound.set(db.createStatement());
            tx.within("shop", sql -> bound.get().execute(sql), () -> {
                book(db, "lamp");
                for (int time = 0; time < 2; time++) {
                    Savepoint before = db.setSavepoint();
                    tx.sendWithCommit("shipments", Message.text("undone"));
                    db.rollback(before);
                    if (time == 0) {
                        CompletableFuture.runAsync(() -> tx.send("shipments", Message.text("lamp"))).join();
                    }
                }
            });
            db.commit();
            tx.commit();
        }
        assertShipped();
    }

    @Test
    void aSendAfterAHiddenRollbackDeadLettersTheMessage() throws Exception {
        try (Transaction tx = receive(); Connection db = begin(); Statement sql = db.createStatement()) {
            assertThrows(RolledBackException.class, () -> tx.within("shop", sql::execute, () -> {
                sql.execute("rollback");
                book(db, "stored");
                tx.send("shipments", Message.text("lamp"));
            }));
        }
        assertEquals("lamp", hf.receive("dead-letter", Duration.ofMinutes(1)).text());
    }

    @Test
    void aSecondJoinCountsAFailure() {
        assertThrows(JoinException.class, () -> hf.transaction(tx -> {
            tx.receive("orders", Duration.ofMinutes(1));
            tx.join("shop", dataSource);
            return tx.join("shop", dataSource);
        }));
        assertEquals(1, hf.receive("orders", Duration.ofMinutes(1)).abandoned());
    }

    @Test
    void aRetryFromTheBodyCountsNothing() throws Exception {
        try (Transaction tx = receive(); Connection db = begin()) {
            assertThrows(RetryAfterException.class, () -> tx.within("shop", db.createStatement()::execute, () -> {
                throw new RetryAfterException(Duration.ofMillis(1));
            }));
        }
        assertEquals(0, hf.receive("orders", Duration.ofMinutes(1)).abandoned());
    }

    @Test
    void theClientsWithinFailsBesideAReceiveUnlessThatIsExpected() throws Exception {
        try (Transaction _ = receive(); Connection db = begin(); Statement sql = db.createStatement()) {
            Callable<String> ship = () -> hf.within("shop", sql::execute, tx -> tx.send("shipments", Message.text("")));
            assertThrows(IllegalStateException.class, ship::call);
            Transaction.expectSeparateWork();
            String id = ship.call();
            db.commit();
            assertEquals(id, hf.receive("shipments", Duration.ofMinutes(1)).id());
        }
    }

    @Test
    void aTimeoutOfTheClosingSqlReturnsTheMessage() throws Exception {
        AtomicBoolean isClosing = new AtomicBoolean();
        try (Transaction tx = receive(); Connection db = begin(); Statement sql = db.createStatement()) {
            tx.enlistWithin("shop", text -> {
                if (isClosing.getAndSet(false)) {
                    throw new SQLTimeoutException("too late");
                }
                sql.execute(text);
            });
            isClosing.set(true);
            assertThrows(RolledBackException.class, tx::prepareWithin);
        }
        messagesFollowTheCommitOfTheConnection();
    }

    @Test
    void aRollbackAfterTheDatabasesCommitSaysThatTheWorkIsDone() throws Exception {
        try (Transaction tx = receive()) {
            try (Connection db = begin()) {
                tx.enlistWithin("shop", db.createStatement()::execute);
                book(db, "lamp");
                tx.sendWithCommit("shipments", Message.text("lamp"));
                tx.prepareWithin();
                db.commit();
            }
            assertThrows(CommittedException.class, () -> tx.rollback(new SQLException("a late error")));
        }
        assertShipped();
    }

    @Test
    @EnabledIfEnvironmentVariable(named = "HANDFAST_MYSQL", matches = ".+")
    void messagesFollowMysql() throws Exception {
        try (TestDatabase database = TestDatabase.mysql(); Connection db = database.connect()) {
            server.addResource("mysql", "--database", database.url());
            db.setAutoCommit(false);
            for (String end : List.of("rollback", "commit")) {
                hf.within("mysql", db.createStatement()::execute, tx -> tx.send("shipments", Message.text(end)));
                db.createStatement().execute(end);
            }
            assertEquals("commit", hf.receive("shipments", Duration.ofMinutes(1)).text());
        }
    }
}
