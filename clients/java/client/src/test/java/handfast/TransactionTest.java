package handfast;

import static handfast.TestDatabase.book;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import java.lang.reflect.Proxy;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import javax.sql.DataSource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.postgresql.core.BaseConnection;
import org.postgresql.ds.PGSimpleDataSource;

/** What the conformance suite cannot express: JDBC's wrappers and pools, stopped waits, and lost connections. */
class TransactionTest {
    private static final Duration WAIT = Duration.ofMinutes(1);

    private static TestServer server;
    private static TestDatabase ledger;

    private final Handfast hf = server.client();
    private final String queue = server.queue("order");

    @BeforeAll
    static void start(@TempDir Path directory) throws Exception {
        server = new TestServer(directory);
        ledger = TestDatabase.postgres();
        server.addResource("ledger", "--database", ledger.url());
        ledger.column("create database stock");
        server.addResource("stock", "--database", ledger.url().replaceFirst("postgres$", "stock"), "--two-phase");
    }

    @AfterAll
    static void stop() throws IOException {
        server.close();
        ledger.close();
    }

    @BeforeEach
    void emptyTable() throws SQLException {
        ledger.column("delete from booking");
    }

    private static DataSource pool(String database) {
        PGSimpleDataSource pool = new PGSimpleDataSource();
        pool.setUrl(ledger.jdbcUrl());
        pool.setDatabaseName(database);
        return pool;
    }

    private List<List<Integer>> counts() throws Exception {
        return server.messages(queue).stream().map(each -> List.of(each.attempts(), each.abandoned())).toList();
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aJoinedConnectionCannotEndTheTransactionAndIsRestored(boolean autoCommit) throws Exception {
        try (Connection connection = ledger.connect(); Transaction tx = hf.begin()) {
            connection.setAutoCommit(autoCommit);
            Connection db = tx.join("ledger", connection);
            TestDatabase.book(db, tx.receive(queue, WAIT).text());
            assertThrows(SQLException.class, db::commit);
            Statement statement = db.createStatement();
            assertSame(db, statement.getConnection());
            db.setAutoCommit(true);
            db.close();
            Savepoint before = db.setSavepoint();
            assertThrows(SQLException.class, () -> TestDatabase.book(db, "bad"));
            db.rollback(before);
            assertEquals(List.of(), ledger.bookings());
            tx.commit();
            assertThrows(SQLException.class, () -> statement.execute("insert into booking values ('late')"));
            assertEquals(autoCommit, connection.getAutoCommit());
        }
        assertEquals(List.of("order"), ledger.bookings());
        assertEquals(List.of(), server.texts(queue));
    }

    @ParameterizedTest
    @ValueSource(strings = {"method", "statement", "batch", "unwrapped"})
    void aConnectionFromAPoolGetsRowsFromItsFirstSavepoint(String way) throws Exception {
        String sent = server.queue();
        try (Transaction tx = hf.begin()) {
            Connection db = tx.join("ledger", pool("postgres"));
            Connection stock = tx.join("stock", pool("stock"));
            tx.send(sent, Message.text("first"));
            Statement sql = db.createStatement();
            ResultSet rows = sql.executeQuery("select from handfast_outcome where xmin = pg_current_xact_id()::xid");
            assertFalse(rows.next());
            switch (way) {
                case "method" -> db.setSavepoint("own");
                case "statement" -> sql.execute("select 1; SavePoint own");
                case "batch" -> {
                    sql.addBatch("savepoint own");
                    sql.executeBatch();
                }
                default -> db.unwrap(BaseConnection.class).setSavepoint("own");
            }
            tx.send(sent, Message.text("undone at the ledger"));
            sql.execute("rollback to own");
            tx.send(sent, Message.text("second"));
            Savepoint before = stock.setSavepoint();
            tx.send(sent, Message.text("undone at the stock"));
            stock.rollback(before);
            tx.send(sent, Message.text("third"));
            tx.commit();
        }
        assertEquals(List.of("first", "second", "third"), server.texts(sent));
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aSendDuringACopyFails(boolean joins) throws Exception {
        try (Transaction tx = hf.begin(); Connection db = ledger.connect()) {
            if (joins) {
                tx.join("ledger", db);
            } else {
                db.setAutoCommit(false);
                // As with a JdbcTemplate, the function does not show its connection.
                List<Connection> hidden = List.of(db);
                tx.enlistWithin("ledger", sql -> hidden.getFirst().createStatement().execute(sql));
            }
            var copy = db.unwrap(BaseConnection.class).getCopyAPI().copyIn("copy booking from stdin");
            var error = assertThrows(RolledBackException.class, () -> tx.send(queue, Message.text("never")));
            assertTrue(error.getMessage().contains("read the rows first"), error.getMessage());
            copy.endCopy();
            assertFalse(Thread.interrupted());
            if (joins) {
                assertThrows(RolledBackException.class, tx::commit);
            }
        }
        assertEquals(List.of("order"), server.texts(queue));
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aRefusedRollbackKeepsTheTransactionFromCommitting(boolean afterBadValue) throws Exception {
        try (Transaction tx = hf.begin()) {
            Connection db = tx.join("ledger", pool("postgres"));
            book(db, tx.receive(queue, WAIT).text());
            if (afterBadValue) {
                assertThrows(SQLException.class, () -> book(db, "bad"));
            }
            assertThrows(SQLException.class, db::rollback);
            assertThrows(RolledBackException.class, tx::commit);
        }
        assertEquals(List.of(), ledger.bookings());
        assertEquals(List.of(afterBadValue ? List.of(1, 0) : List.of(0, 1)), counts());
    }

    @Test
    void aSecondCloseLeavesTheNextTemporaryQueueAlone() {
        TemporaryQueue first = hf.createTemporaryQueue();
        first.close();
        try (TemporaryQueue second = hf.createTemporaryQueue()) {
            first.close();
            assertEquals(List.of(false, true), List.of(first.isOpen(), second.isOpen()));
            assertTrue(hf.queue(second.name()).temporary());
        }
    }

    @Test
    void theTransactionThatACommitBeginsIsAnOrdinaryOne() throws Exception {
        Transaction.Next next = null;
        // A slow commit returns the message.
        for (int tries = 0; next == null && tries < 40; tries++) {
            hf.send(queue, Message.text("order"));
            Transaction first = hf.begin();
            first.receive(queue, WAIT);
            next = first.commitAndReceive(queue);
        }
        hf.send(queue, Message.text("last"));
        try (Transaction tx = next.transaction()) {
            tx.join("stock", pool("stock"));
            book(tx.join("ledger", pool("postgres")), next.message().text());
            assertNull(tx.commitAndReceive(queue));
        }
        assertEquals(List.of(List.of("order"), List.of("last")), List.of(ledger.bookings(), server.texts(queue)));
    }

    @Test
    void aRollbackRollsBackBehindAProxyThatHidesTheDriver() throws Exception {
        try (Connection own = ledger.connect(); Transaction tx = hf.begin()) {
            Connection proxy = (Connection) Proxy.newProxyInstance(getClass().getClassLoader(),
                new Class<?>[] {Connection.class}, (self, method, arguments) -> switch (method.getName()) {
                    case "setReadOnly" -> null;
                    case "unwrap" -> self;
                    default -> method.invoke(own, arguments);
                });
            book(tx.join("ledger", proxy), tx.receive(queue, WAIT).text());
            tx.rollback();
            own.setAutoCommit(false);
            book(own, "own");
            try (Transaction next = hf.begin()) {
                assertThrows(JoinException.class, () -> next.join("ledger", proxy));
            }
        }
        assertEquals(List.of(List.of(), List.of("order")), List.of(ledger.bookings(), server.texts(queue)));
    }

    @Test
    void aHiddenRollbackInWithinDeadLettersAlsoIfTheExecutorRefusesQueries() throws Exception {
        try (Connection db = ledger.connect(); Statement sql = db.createStatement(); Transaction tx = hf.begin()) {
            tx.receive(queue, WAIT);
            db.setAutoCommit(false);
            RolledBackException error = assertThrows(RolledBackException.class,
                () -> tx.within("ledger", sql::executeUpdate, () -> db.rollback()));
            db.rollback();
            tx.rollback(error);
        }
        assertEquals(List.of(), server.texts(queue));
        assertEquals("Rejected", hf.receive("dead-letter", WAIT).deadLetter().reason());
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aStatementThatTimesOutCountsNothing(boolean atTheCommit) throws Exception {
        try (Connection migration = ledger.connect(); Transaction tx = hf.begin()) {
            tx.receive(queue, WAIT);
            Connection db = tx.join("ledger", pool("postgres"));
            migration.setAutoCommit(false);
            migration.createStatement().execute("lock table " + (atTheCommit ? "handfast_outcome" : "booking"));
            db.createStatement().execute("set statement_timeout = 200");
            if (atTheCommit) {
                assertThrows(RolledBackException.class, tx::commit);
            } else {
                tx.rollback(assertThrows(SQLException.class, () -> book(db, "order")));
            }
        }
        assertEquals(List.of(List.of(0, 0)), counts());
    }

    @Test
    void aPoolDoesNotGetBackAConnectionWhoseSettingsItWouldRollBack() throws Exception {
        try (Connection physical = ledger.connect(); Transaction tx = hf.begin()) {
            physical.setAutoCommit(false);
            physical.setSchema("tenant");
            ClassLoader loader = getClass().getClassLoader();
            Object lent = Proxy.newProxyInstance(loader, new Class<?>[] {Connection.class}, (self, method, arguments) ->
                "close".equals(method.getName()) ? null : method.invoke(physical, arguments));
            DataSource pool = (DataSource) Proxy.newProxyInstance(
                loader, new Class<?>[] {DataSource.class}, (self, method, arguments) -> lent);
            assertTrue(assertThrows(JoinException.class, () -> tx.join("ledger", pool)).getMessage()
                .contains("autoCommit"));
            assertTrue(physical.isClosed());
        }
    }

    @Test
    void theIsolationLevelIsThatOfTheJoin() throws Exception {
        try (Transaction tx = hf.begin()) {
            Connection db = tx.join("ledger", pool("postgres"), Isolation.SERIALIZABLE);
            db.setTransactionIsolation(Connection.TRANSACTION_SERIALIZABLE);
            assertTrue(assertThrows(SQLException.class,
                () -> db.setTransactionIsolation(Connection.TRANSACTION_READ_COMMITTED)).getMessage().contains("join"));
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aConnectionThatTheProgramClosesIsNoOutage(boolean byProgram) throws Exception {
        Connection own = ledger.connect();
        try (Transaction tx = hf.begin()) {
            Connection db = tx.join("ledger", own);
            tx.receive(queue, WAIT);
            if (byProgram) {
                own.close();
                SQLException error = assertThrows(SQLException.class, () -> book(db, "late"));
                assertFalse(assertThrows(RolledBackException.class, () -> tx.rollback(error)).isRetryable());
                assertEquals(queue, hf.receive("dead-letter", WAIT).deadLetter().queue());
            } else {
                tx.rollback(assertThrows(SQLException.class,
                    () -> own.createStatement().execute("select pg_terminate_backend(pg_backend_pid())")));
                assertEquals(List.of(List.of(0, 0)), counts());
            }
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aCommitBehindTheWrapperIsRefusedAndDeadLettersTheMessage(boolean commits) throws Exception {
        try (Connection connection = ledger.connect(); Transaction tx = hf.begin()) {
            book(tx.join("ledger", connection), tx.receive(queue, WAIT).text());
            assertThrows(SQLException.class, connection::commit);
            assertFalse(assertThrows(RolledBackException.class, commits ? tx::commit : tx::rollback).isRetryable());
        }
        assertEquals(List.of(), ledger.bookings());
        assertEquals(queue, hf.receive("dead-letter", WAIT).deadLetter().queue());
    }

    @Test
    void afterAReceiveTheClientsWithinNeedsTheJoinedConnection() throws Exception {
        try (Connection other = ledger.connect(); Transaction tx = hf.begin()) {
            tx.receive(queue, WAIT);
            Connection db = tx.join("ledger", pool("postgres"));
            other.setAutoCommit(false);
            assertThrows(IllegalStateException.class,
                () -> hf.within("ledger", other.createStatement()::execute, own -> null));
            hf.within("ledger", db.createStatement()::execute, own -> own.send(queue, Message.text("joined")));
            tx.commit();
        }
        assertEquals("joined", hf.receive(queue, WAIT).text());
    }

    @Test
    void aTransactionGoesOnAfterARefusedTrySend() throws Exception {
        try (Transaction tx = hf.begin()) {
            assertThrows(RefusedException.class, () -> tx.trySend("missing", Message.text("never")));
            tx.trySend(queue, Message.text("overflow"));
            tx.commit();
        }
        assertEquals(List.of("order", "overflow"), server.texts(queue));
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void theTextOfAnErrorAboutAnEncryptedMessageStaysInTheProgram(boolean inDatabase) throws Exception {
        String salaries = server.queue();
        String letters = server.queue();
        hf.setQueue(salaries, Map.of("dead-letter", letters, "max-attempts", "1", "max-abandoned", "1"));
        PrivateKey key = PrivateKey.generate();
        hf.send(salaries, Message.text("secret").encryptTo(key.publicKey()));
        try (Transaction tx = hf.begin()) {
            String text = new String(tx.receive(salaries, WAIT).decrypt(key), StandardCharsets.UTF_8);
            Connection db = tx.join("ledger", pool("postgres"));
            Exception error = inDatabase
                ? assertThrows(SQLException.class, () -> db.createStatement().execute("select '" + text + "'::integer"))
                : assertThrows(NumberFormatException.class, () -> Integer.parseInt(text));
            assertTrue(error.getMessage().contains("secret"));
            tx.rollback(error);
        }
        String told = hf.receive(letters, WAIT).deadLetter().error();
        assertTrue(told.contains(Verdict.HIDDEN) && !told.contains("secret"), told);
    }

    @Test
    void closeCountsByTheLastFailureAndReturnsTheConnection() throws Exception {
        try (Transaction tx = hf.begin()) {
            tx.receive(queue, WAIT);
            Connection db = tx.join("ledger", pool("postgres"));
            assertThrows(SQLException.class, () -> db.createStatement()
                .execute("select pg_terminate_backend(pg_backend_pid())"));
        }
        assertEquals(List.of(List.of(0, 0)), counts());
        Connection physical;
        try (Transaction tx = hf.begin()) {
            tx.receive(queue, WAIT);
            physical = tx.join("ledger", pool("postgres")).getMetaData().getConnection();
        }
        assertEquals(List.of(List.of(0, 1)), counts());
        assertTrue(physical.isClosed());
    }

    @Test
    void aRefusedJoinLeavesTheTransactionOfSqliteAlone(@TempDir Path directory) throws Exception {
        String url = "sqlite:" + directory.resolve("shop.db");
        try (Connection own = DriverManager.getConnection("jdbc:" + url); Transaction tx = hf.begin()) {
            own.createStatement().execute("create table booking (body text)");
            server.addResource("file", "--database", url);
            own.createStatement().execute("begin");
            assertThrows(JoinException.class, () -> tx.join("file", own));
            assertTrue(own.getAutoCommit());
            own.createStatement().execute("rollback");
        }
    }

    @Test
    void aStoppedReceiveLeavesTheTransactionUsable() throws Exception {
        try (Transaction tx = hf.begin(Duration.ofMinutes(10))) {
            tx.receive(queue, WAIT);
            Stop stop = new Stop();
            ReceiveOptions options = ReceiveOptions.waiting(Duration.ofMinutes(10)).withStop(stop);
            Future<Received> waiting = XaTest.inBackground(() -> tx.receive(queue, options));
            Child.eventually("the receive waits", () -> hf.queue(queue).waitingReceives() > 0);
            stop.stop();
            assertNull(waiting.get(1, TimeUnit.MINUTES));
            hf.send(queue, Message.text("later"));
            assertNull(tx.receive(queue, options));
            tx.commit();
        }
        assertEquals(List.of("later"), server.texts(queue));
    }

    @Test
    void anInterruptEndsOnlyWaits() throws Exception {
        try (Transaction tx = hf.begin()) {
            Thread.currentThread().interrupt();
            assertThrows(WaitInterruptedException.class, () -> tx.receive(queue, WAIT));
            tx.send(queue, Message.text("sent"));
            tx.commit();
        } finally {
            assertTrue(Thread.interrupted());
        }
        assertEquals(List.of("order", "sent"), server.texts(queue));
    }

    @Test
    void aWatchReportsALossAndReconnects(@TempDir Path directory) throws Exception {
        BlockingQueue<RequestException> losses = new LinkedBlockingQueue<>();
        try (TestServer own = new TestServer(directory); Watch watch = own.client().watch(losses::add)) {
            own.child().restart();
            assertInstanceOf(ConnectionLostException.class, losses.poll(1, TimeUnit.MINUTES));
            Child.eventually("the watch reconnects", watch::isConnected);
        }
    }

    @Test
    void aForwardedRequestKeepsItsFirstId() {
        String next = server.queue();
        String first = hf.send(next, Message.text("price?").withResponseQueue(queue));
        hf.send(next, hf.receive(next, WAIT).toMessage());
        hf.send(next, hf.receive(queue, WAIT).toMessage());
        assertEquals(first, new String(hf.receive(next, WAIT).correlationId(), StandardCharsets.UTF_8));
        assertEquals(0, hf.receive(next, WAIT).correlationId().length);
    }
}
