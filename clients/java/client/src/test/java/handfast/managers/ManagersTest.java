package handfast.managers;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import handfast.Child;
import handfast.Message;
import handfast.TestDatabase;
import handfast.TestServer;
import handfast.XaSession;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.stream.Stream;
import javax.transaction.xa.XAResource;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** Each real transaction manager commits all of a transaction with Handfast and PostgreSQL, or nothing. */
class ManagersTest {
    private static final Duration WAIT = Duration.ofSeconds(30);
    private static final Map<String, Manager> MANAGERS = new HashMap<>();

    private static TestServer server;
    private static TestDatabase database;
    private static Path logs;

    private final String queue = server.queue("order");
    private final XaSession session = server.client().xaSession();
    private final XAResource resource = session.getXAResource();
    private final Ledger ledger = new Ledger(database.jdbcUrl());
    private Manager manager;

    @BeforeAll
    static void start(@TempDir Path directory) throws Exception {
        server = new TestServer(directory);
        database = TestDatabase.postgres();
        // The managers keep writing their logs until the JVM ends.
        logs = Files.createTempDirectory(Files.createDirectories(Path.of("target").toAbsolutePath()), "managers");
        System.setProperty("atomikos.max", "120000");
    }

    @AfterAll
    static void stop() throws IOException {
        server.close();
        database.close();
    }

    @AfterEach
    void leave() throws Exception {
        manager.rollback();
    }

    static Stream<String> kinds() {
        return Stream.of("narayana", "atomikos", "bitronix");
    }

    /** Atomikos does not show its timeout before the commit, so its case waits ten seconds for the server's. */
    static Stream<String> kindsThatTimeOut() {
        return kinds().filter(kind -> !"atomikos".equals(kind) || System.getenv("HANDFAST_NIGHTLY") != null);
    }

    static Stream<Object[]> kindsAndEnds() {
        return kinds().flatMap(kind -> Stream.of(new Object[] {kind, true}, new Object[] {kind, false}));
    }

    private void use(String kind) throws Exception {
        if (!MANAGERS.containsKey(kind)) {
            MANAGERS.put(kind, Manager.start(kind, Files.createDirectory(logs.resolve(kind)), Map.of(
                "queues", server.client().xaSession().getXAResource(), "ledger", new Ledger(database.jdbcUrl()))));
        }
        manager = MANAGERS.get(kind);
        manager.register("queues", resource);
        manager.register("ledger", ledger);
        database.column("delete from booking");
    }

    private String beginAndReceive(String kind) throws Exception {
        use(kind);
        manager.begin(120);
        manager.enlist(resource);
        return session.receive(queue, WAIT).text();
    }

    private void bookAndEnd(String order, boolean commit, String... sent) throws Exception {
        manager.enlist(ledger);
        ledger.book(order);
        if (commit) {
            manager.commit();
        } else {
            manager.rollback();
        }
        assertEquals(commit ? List.of(sent) : List.of(order), server.texts(queue));
        assertEquals(commit ? List.of(order) : List.of(), database.bookings());
        assertEquals(List.of(), database.prepared());
    }

    @ParameterizedTest
    @MethodSource("kindsAndEnds")
    void delistAndEnlist(String kind, boolean commit) throws Exception {
        String order = beginAndReceive(kind);
        // Bitronix ignores the enlistment of a resource that was delisted with TMSUSPEND.
        int first = "bitronix".equals(kind) ? XAResource.TMSUCCESS : XAResource.TMSUSPEND;
        for (int flag : new int[] {first, XAResource.TMSUCCESS}) {
            manager.delist(resource, flag);
            assertFalse(session.isInBranch());
            manager.enlist(resource);
            session.send(queue, Message.text("shipment"));
        }
        bookAndEnd(order, commit, "shipment", "shipment");
    }

    @ParameterizedTest
    @MethodSource("kindsAndEnds")
    void anotherTransactionCommitsDuringASuspend(String kind, boolean commit) throws Exception {
        String order = beginAndReceive(kind);
        String audit = server.queue();
        XaSession inner = server.client().xaSession();
        manager.register("queues", inner.getXAResource());
        manager.suspended(() -> {
            manager.begin(120);
            manager.enlist(inner.getXAResource());
            inner.send(audit, Message.text("seen"));
            manager.commit();
            return null;
        });
        session.send(queue, Message.text("shipment"));
        bookAndEnd(order, commit, "shipment");
        assertEquals(List.of("seen"), server.texts(audit));
    }

    @ParameterizedTest
    @MethodSource("kindsAndEnds")
    void twoSessions(String kind, boolean commit) throws Exception {
        String order = beginAndReceive(kind);
        XaSession second = server.client().xaSession();
        manager.register("queues", second.getXAResource());
        if ("atomikos".equals(kind)) {
            // Atomikos lets only one session of a resource manager work at a time.
            manager.delist(resource, XAResource.TMSUCCESS);
        }
        manager.enlist(second.getXAResource());
        second.send(queue, Message.text("shipment"));
        bookAndEnd(order, commit, "shipment");
    }

    @ParameterizedTest
    @MethodSource("kindsThatTimeOut")
    void aTimeoutRollsBackAllThatFollows(String kind) throws Exception {
        Callable<Boolean> timedOut = () -> !manager.isActive() || server.client().queue(queue).locked() == 0;
        use(kind);
        // Atomikos rounds the time that is left down, and zero would select the resource's default.
        manager.begin("atomikos".equals(kind) ? 3 : 1);
        try {
            manager.enlist(resource);
            session.receive(queue, WAIT);
            Child.eventually("the transaction times out", timedOut);
            session.send(queue, Message.text("never"));
        } catch (Exception ignored) {
            // Narayana ends the branch at its timeout, and on a busy host the time may be up before any call.
        }
        Child.eventually("the transaction times out", timedOut);
        assertThrows(Exception.class, manager::commit);
        assertEquals(List.of("order"), server.texts(queue));
    }
}
