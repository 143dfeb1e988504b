package handfast;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.Future;
import java.util.concurrent.FutureTask;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** The XA verbs, as a transaction manager sees them. */
class XaTest {
    private static TestServer server;

    private final XaSession session = server.client().xaSession();
    private final XAResource resource = session.getXAResource();
    private final Xid xid = TestXid.fresh();
    private final String queue = server.queue("order");

    @BeforeAll
    static void start(@TempDir Path directory) throws Exception {
        server = new TestServer(directory);
    }

    @AfterAll
    static void stop() {
        server.close();
    }

    private static void assertCode(int code, Executable verb) {
        XAException error = assertThrows(XAException.class, verb);
        assertEquals(code, error.errorCode, error.getMessage());
    }

    private void work() throws XAException {
        resource.start(xid, XAResource.TMNOFLAGS);
        session.send(queue, Message.text(session.receive(queue, Duration.ofSeconds(30)).text() + " again"));
    }

    private void prepare() throws XAException {
        work();
        resource.end(xid, XAResource.TMSUCCESS);
        assertEquals(XAResource.XA_OK, resource.prepare(xid));
    }

    private boolean isRecovered() throws XAException {
        return Arrays.stream(resource.recover(XAResource.TMSTARTRSCAN))
            .anyMatch(each -> Arrays.equals(each.getGlobalTransactionId(), xid.getGlobalTransactionId()));
    }

    @Test
    void badArgumentsAreInvalid() {
        String large = "x".repeat(65);
        for (Xid bad : Arrays.asList(null, new TestXid(-1, "a", "b"), new TestXid(7, "", "b"),
                new TestXid(7, large, "b"), new TestXid(7, "a", large))) {
            assertCode(XAException.XAER_INVAL, () -> resource.start(bad, XAResource.TMNOFLAGS));
            assertCode(XAException.XAER_INVAL, () -> resource.end(bad, XAResource.TMSUCCESS));
            assertCode(XAException.XAER_INVAL, () -> resource.prepare(bad));
            assertCode(XAException.XAER_INVAL, () -> resource.commit(bad, true));
            assertCode(XAException.XAER_INVAL, () -> resource.rollback(bad));
            assertCode(XAException.XAER_INVAL, () -> resource.forget(bad));
        }
        assertCode(XAException.XAER_INVAL, () -> resource.start(xid, XAResource.TMJOIN | XAResource.TMRESUME));
        assertCode(XAException.XAER_INVAL, () -> resource.end(xid, XAResource.TMNOFLAGS));
        assertCode(XAException.XAER_INVAL, () -> resource.recover(XAResource.TMFAIL));
        assertCode(XAException.XAER_INVAL, () -> resource.setTransactionTimeout(-1));
    }

    @Test
    void verbsOutOfOrderLeaveTheBranchAsItIs() throws Exception {
        assertThrows(IllegalStateException.class, () -> session.send(queue, Message.text("never")));
        work();
        assertCode(XAException.XAER_PROTO, () -> resource.start(TestXid.fresh(), XAResource.TMNOFLAGS));
        assertCode(XAException.XAER_PROTO, () -> resource.prepare(xid));
        resource.end(xid, XAResource.TMSUCCESS);
        assertCode(XAException.XAER_PROTO, () -> resource.end(xid, XAResource.TMSUCCESS));
        assertCode(XAException.XAER_DUPID, () -> resource.start(xid, XAResource.TMNOFLAGS));
        assertCode(XAException.XAER_PROTO, () -> resource.commit(xid, false));
        resource.prepare(xid);
        assertCode(XAException.XAER_PROTO, () -> resource.commit(xid, true));
        resource.commit(xid, false);
        assertEquals(List.of("order again"), server.texts(queue));
    }

    @Test
    void anUnknownBranchIsNoTransaction() {
        assertCode(XAException.XAER_NOTA, () -> resource.start(xid, XAResource.TMJOIN));
        assertCode(XAException.XAER_NOTA, () -> resource.end(xid, XAResource.TMSUCCESS));
        assertCode(XAException.XAER_NOTA, () -> resource.prepare(xid));
        assertCode(XAException.XAER_NOTA, () -> resource.commit(xid, true));
        assertCode(XAException.XAER_NOTA, () -> resource.commit(xid, false));
        assertCode(XAException.XAER_NOTA, () -> resource.rollback(xid));
    }

    @Test
    void aSuspendedBranchResumesAfterAnotherHasCommitted() throws Exception {
        work();
        resource.end(xid, XAResource.TMSUSPEND);
        Xid inner = new TestXid(-2, UUID.randomUUID().toString(), "");
        resource.start(inner, XAResource.TMNOFLAGS);
        session.send(queue, Message.text("inner"));
        resource.end(inner, XAResource.TMSUCCESS);
        resource.commit(inner, true);
        resource.start(xid, XAResource.TMRESUME);
        session.send(queue, Message.text("resumed"));
        resource.end(xid, XAResource.TMSUSPEND);
        resource.end(xid, XAResource.TMSUCCESS);
        resource.commit(xid, true);
        assertEquals(List.of("inner", "order again", "resumed"), server.texts(queue));
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aRollbackCountsAsAbandoned(boolean prepared) throws Exception {
        if (prepared) {
            prepare();
        } else {
            work();
            resource.end(xid, XAResource.TMFAIL);
            assertEquals(0, server.client().queue(queue).locked());
            assertCode(XAException.XA_RBROLLBACK, () -> resource.prepare(xid));
        }
        resource.rollback(xid);
        assertEquals(List.of(1), server.messages(queue).stream().map(Received::abandoned).toList());
    }

    @Test
    void anEndFromAnotherThreadStopsAReceiveAndFailsTheNextCall() throws Exception {
        work();
        Future<?> reaper = inBackground(() -> {
            Child.eventually("the receive waits", () -> server.client().queue(queue).waitingReceives() > 0);
            resource.end(xid, XAResource.TMFAIL);
            return null;
        });
        assertThrows(IllegalStateException.class, () -> session.receive(queue, Duration.ofMinutes(1)));
        reaper.get();
        assertTrue(session.isInBranch());
        assertThrows(RolledBackException.class, () -> session.send(queue, Message.text("never")));
        assertEquals(List.of("order"), server.texts(queue));
    }

    static <T> Future<T> inBackground(Callable<T> task) {
        FutureTask<T> future = new FutureTask<>(task);
        new Thread(future).start();
        return future;
    }

    @Test
    void aRestartRollsBackAllButPreparedBranches() throws Exception {
        prepare();
        Xid ended = TestXid.fresh();
        Xid active = TestXid.fresh();
        Xid unsent = TestXid.fresh();
        resource.start(unsent, XAResource.TMNOFLAGS);
        session.send(queue, Message.text("never"));
        resource.end(unsent, XAResource.TMSUCCESS);
        resource.start(ended, XAResource.TMNOFLAGS);
        session.send(queue, Message.text("never"));
        resource.end(ended, XAResource.TMSUCCESS);
        resource.start(active, XAResource.TMNOFLAGS);
        server.child().close();
        try {
            assertCode(XAException.XA_RBCOMMFAIL, () -> resource.end(active, XAResource.TMSUCCESS));
            assertCode(XAException.XA_RBCOMMFAIL, () -> resource.commit(unsent, true));
            assertCode(XAException.XAER_RMFAIL, () -> resource.commit(xid, true));
            assertCode(XAException.XAER_RMFAIL, () -> resource.start(TestXid.fresh(), XAResource.TMNOFLAGS));
            assertCode(XAException.XAER_RMFAIL, () -> resource.recover(XAResource.TMSTARTRSCAN));
        } finally {
            server.child().start();
        }
        assertCode(XAException.XA_RBROLLBACK, () -> resource.commit(ended, true));
        resource.rollback(active);
        assertTrue(isRecovered());
        assertEquals(0, resource.recover(XAResource.TMNOFLAGS).length);
        resource.commit(xid, false);
        assertEquals(List.of("order again"), server.texts(queue));
    }

    @Test
    void theDecisionOfAnOperatorIsHeuristicUntilItIsForgotten() throws Exception {
        prepare();
        String id = new BranchId(7, xid.getGlobalTransactionId(), xid.getBranchQualifier()).toString();
        server.run("transaction", "resolve", id, "rollback", "--force");
        assertCode(XAException.XA_HEURRB, () -> resource.commit(xid, false));
        assertTrue(isRecovered());
        resource.forget(xid);
        assertFalse(isRecovered());
        assertEquals(List.of("order"), server.texts(queue));
    }

    @Test
    void onlyResourcesOfOneServerAreTheSame(@TempDir Path directory) throws Exception {
        try (Handfast same = Handfast.connect(server.url(), ""); TestServer other = new TestServer(directory)) {
            assertTrue(resource.isSameRM(same.xaSession().getXAResource()));
            assertFalse(resource.isSameRM(other.client().xaSession().getXAResource()));
            assertFalse(resource.isSameRM(null));
        }
        assertSame(resource, session.getXAResource());
    }
}
