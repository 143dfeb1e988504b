package handfast.jms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.TestXid;
import jakarta.jms.IllegalStateRuntimeException;
import jakarta.jms.JMSException;
import jakarta.jms.JMSProducer;
import jakarta.jms.JMSRuntimeException;
import jakarta.jms.Message;
import jakarta.jms.Queue;
import jakarta.jms.TransactionInProgressException;
import jakarta.jms.TransactionInProgressRuntimeException;
import jakarta.jms.TransactionRolledBackException;
import jakarta.jms.TransactionRolledBackRuntimeException;
import jakarta.jms.XAConnection;
import jakarta.jms.XAJMSContext;
import jakarta.jms.XASession;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.FutureTask;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** XA sessions, with the test as the transaction manager. The native client's tests cover the verbs themselves. */
class XaTest extends ServerFixture {
    private final XAJMSContext context = factory.createXAContext();
    private final XAResource resource = context.getXAResource();

    @AfterEach
    void closeContext() {
        context.close();
    }

    private static void assertRolledBack(Executable verb) {
        assertEquals(XAException.XA_RBROLLBACK, assertThrows(XAException.class, verb).errorCode);
    }

    private static Xid start(XAResource resource) throws XAException {
        Xid xid = TestXid.fresh();
        resource.start(xid, XAResource.TMNOFLAGS);
        return xid;
    }

    @Test
    void theManagerDecidesEvenAfterTheConnectionIsClosed() throws Exception {
        Queue shipments = newQueue(Map.of());
        send(queue, "order");
        for (int delivery = 1; delivery <= 2; delivery++) {
            XAResource resource;
            Xid xid;
            try (XAConnection own = factory.createXAConnection()) {
                own.start();
                XASession xa = own.createXASession();
                resource = xa.getXAResource();
                xid = start(resource);
                assertDelivery("order", delivery, xa.getSession().createConsumer(queue).receive(WAIT));
                xa.createProducer(shipments).send(xa.createTextMessage("shipment " + delivery));
                assertTrue(xa.getTransacted());
                assertThrows(TransactionInProgressException.class, xa::commit);
            }
            resource.end(xid, XAResource.TMSUCCESS);
            assertEquals(XAResource.XA_OK, resource.prepare(xid));
            if (delivery == 1) {
                resource.rollback(xid);
            } else {
                resource.commit(xid, false);
            }
        }
        assertEquals(List.of("shipment 2"), texts(shipments));
        assertEquals(0, count(queue));
    }

    /** A consumer refuses a message if it then finds that the queue of its subscription has been replaced. */
    @Test
    void aRefusedMessageKeepsItsTransactionFromCommitting() throws Exception {
        send(queue, "order");
        Delivery joined = new Delivery(null, null);
        JMSException replaced = new JMSException("replaced");
        try (XAConnection own = factory.createXAConnection()) {
            own.start();
            XASession xa = own.createXASession();
            Xid xid = start(xa.getXAResource());
            xa.createConsumer(queue).receive(WAIT);
            ((JmsSession) xa.getSession()).work().refuse(joined, replaced);
            assertRolledBack(() -> xa.getXAResource().end(xid, XAResource.TMSUCCESS));

            JmsSession local = (JmsSession) own.createSession(JmsSession.SESSION_TRANSACTED);
            local.createConsumer(queue).receive(WAIT);
            local.work().refuse(joined, replaced);
            assertThrows(TransactionRolledBackException.class, local::commit);
        }
        assertEquals(List.of("order"), texts(queue));
    }

    /** A pool enlists another session for each call, and ends them all when the transaction completes. */
    private List<XAResource> sendInSessions(XAConnection pooled, Xid xid, List<String> texts) throws Exception {
        List<XAResource> resources = new ArrayList<>();
        for (String text : texts) {
            XASession xa = pooled.createXASession();
            xa.getXAResource().start(xid, resources.isEmpty() ? XAResource.TMNOFLAGS : XAResource.TMJOIN);
            xa.createProducer(queue).send(xa.createTextMessage(text));
            resources.add(xa.getXAResource());
        }
        return resources;
    }

    @Test
    void aThreadEnlistsMoreSessionsThanABranchHasConnections() throws Exception {
        List<String> texts = IntStream.range(0, 70).mapToObj(Integer::toString).toList();
        try (XAConnection pooled = factory.createXAConnection()) {
            Xid xid = TestXid.fresh();
            List<XAResource> resources = sendInSessions(pooled, xid, texts);
            for (XAResource resource : resources) {
                resource.end(xid, XAResource.TMSUCCESS);
            }
            resources.get(0).commit(xid, true);
        }
        assertEquals(texts, texts(queue));
    }

    @Test
    void theFailureOfOneSessionRollsBackAllOfItsBranch() throws Exception {
        try (XAConnection pooled = factory.createXAConnection()) {
            Xid xid = TestXid.fresh();
            List<XAResource> resources = sendInSessions(pooled, xid, List.of("a", "b", "c", "d"));
            resources.get(0).end(xid, XAResource.TMSUCCESS);
            resources.get(1).end(xid, XAResource.TMFAIL);
            resources.get(2).end(xid, XAResource.TMFAIL);
            assertRolledBack(() -> resources.get(3).end(xid, XAResource.TMSUCCESS));
            assertRolledBack(() -> resources.get(0).commit(xid, true));
        }
        assertEquals(0, count(queue));
    }

    @Test
    void outsideOfABranchASendCommitsAloneAndOnlyATemporaryQueueDelivers() throws Exception {
        Queue replies = context.createTemporaryQueue();
        context.createProducer().send(queue, "a").send(replies, "b");
        assertThrows(IllegalStateRuntimeException.class, context.createConsumer(queue)::receiveNoWait);
        assertEquals("b", context.createConsumer(replies).receiveBody(String.class, WAIT));
        assertEquals(List.of(1L, 0L), List.of(count(queue), count(replies)));
        assertThrows(TransactionInProgressRuntimeException.class, context::rollback);
    }

    @Test
    void aRefusedSendRollsBackItsBranch() throws Exception {
        for (Queue refusing : List.of(newQueue(Map.of("closed", "sends")), new HandfastQueue("missing"))) {
            Xid xid = start(resource);
            assertThrows(JMSRuntimeException.class, () -> context.createProducer().send(refusing, "never"));
            assertRolledBack(() -> resource.end(xid, XAResource.TMSUCCESS));
            resource.rollback(xid);
        }
    }

    @Test
    void aSendAfterTheManagersTimeoutDoesNotCommitAlone() throws Exception {
        Xid xid = start(resource);
        background(() -> {
            resource.end(xid, XAResource.TMFAIL);
            resource.rollback(xid);
            return null;
        }).get();
        JMSProducer producer = context.createProducer();
        for (int attempt = 1; attempt <= 2; attempt++) {
            assertThrows(TransactionRolledBackRuntimeException.class, () -> producer.send(queue, "a"));
        }
        assertEquals(0, count(queue));

        Xid next = start(resource);
        resource.end(next, XAResource.TMSUCCESS);
        resource.commit(next, true);
        producer.send(queue, "b");
        assertEquals(List.of("b"), texts(queue));
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aTimeoutAlsoRefusesOtherThreadsThanTheOneThatHasStartedTheBranch(boolean hasWorked) throws Exception {
        Xid xid = background(() -> start(resource)).get();
        if (hasWorked) {
            context.createProducer().send(queue, "in the branch");
        }
        background(() -> {
            resource.rollback(xid);
            return null;
        }).get();
        assertThrows(TransactionRolledBackRuntimeException.class, () -> context.createProducer().send(queue, "late"));
        assertEquals(0, count(queue));
    }

    /** pooled-jms resets the listener of each session that it takes back, and closes the session if that fails. */
    @Test
    void aPoolCannotResetASessionWhoseBranchHasTimedOut() throws Exception {
        try (XAConnection pooled = factory.createXAConnection()) {
            XASession xa = pooled.createXASession();
            XAResource resource = xa.getXAResource();
            resource.rollback(start(resource));
            xa.setMessageListener(null);
            resource.rollback(background(() -> start(resource)).get());
            assertThrows(JMSException.class, () -> xa.setMessageListener(null));
        }
    }

    private void awaitWaitingReceive() throws JMSException {
        await(() -> client.queue(queue.getQueueName()).waitingReceives() > 0);
    }

    @Test
    void aWaitingListenerReceivesInTheBranchThatStarts() throws Exception {
        BlockingQueue<Message> heard = new LinkedBlockingQueue<>();
        CompletableFuture<JMSException> refusal = new CompletableFuture<>();
        context.setExceptionListener(refusal::complete);
        context.createConsumer(queue).setMessageListener(heard::add);
        assertTrue(refusal.get().getMessage().contains("no branch"));
        Xid xid = start(resource);
        send(queue, "order");
        assertDelivery("order", 1, heard.take());
        context.stop();
        resource.end(xid, XAResource.TMSUCCESS);
        resource.rollback(xid);
        assertEquals(List.of("order"), texts(queue));
    }

    @Test
    void aBranchCommitsWhileItsListenerWaits() throws Exception {
        Queue shipments = newQueue(Map.of());
        BlockingQueue<Message> heard = new LinkedBlockingQueue<>();
        send(queue, "first");
        Xid xid = start(resource);
        context.createConsumer(queue).setMessageListener(message -> {
            context.createProducer().send(shipments, message);
            heard.add(message);
        });
        heard.take();
        awaitWaitingReceive();
        context.createProducer().send(shipments, "beside the listener");
        resource.end(xid, XAResource.TMSUCCESS);
        assertEquals(0, count(shipments));
        resource.commit(xid, true);
        context.close();
        assertEquals(List.of("first", "beside the listener"), texts(shipments));
        assertEquals(0, count(queue));
    }

    @Test
    void anEndWaitsForTheSendsOfARunningListener() throws Exception {
        Queue shipments = newQueue(Map.of());
        BlockingQueue<Message> heard = new LinkedBlockingQueue<>();
        Thread manager = Thread.currentThread();
        send(queue, "order");
        Xid xid = start(resource);
        context.createConsumer(queue).setMessageListener(message -> Errors.runUnchecked(() -> {
            heard.add(message);
            await(() -> manager.getState() == Thread.State.TIMED_WAITING);
            context.createProducer().send(shipments, message);
        }));
        heard.take();
        resource.end(xid, XAResource.TMSUCCESS);
        context.stop();
        resource.rollback(xid);
        assertEquals(List.of(List.of("order"), List.of()), List.of(texts(queue), texts(shipments)));
    }

    /** Passes one message on to another queue, when the test lets it. */
    private final class SlowListener {
        private final Queue shipments = newQueue(Map.of());
        private final CompletableFuture<Void> mayGoOn = new CompletableFuture<>();
        private final CompletableFuture<JMSProducer> sent;

        /** Returns when the listener is running. */
        SlowListener() throws Exception {
            CompletableFuture<Message> heard = new CompletableFuture<>();
            sent = heard.thenApply(message -> {
                mayGoOn.completeOnTimeout(null, WAIT, TimeUnit.MILLISECONDS).join();
                return context.createProducer().send(shipments, message);
            });
            send(queue, "order");
            context.createConsumer(queue).setMessageListener(heard::complete);
            await(heard::isDone);
        }

        void assertSendIsRefused() throws JMSException {
            mayGoOn.complete(null);
            assertInstanceOf(TransactionRolledBackRuntimeException.class,
                    assertThrows(ExecutionException.class, sent::get).getCause());
            assertEquals(0, count(shipments));
        }
    }

    @Test
    void anEndWaitsForASlowListener() throws Exception {
        Xid xid = start(resource);
        SlowListener listener = new SlowListener();
        listener.mayGoOn.completeOnTimeout(null, 2_500, TimeUnit.MILLISECONDS);
        resource.end(xid, XAResource.TMSUCCESS);
        listener.sent.get();
        assertEquals(0, count(listener.shipments));
        resource.commit(xid, true);
        assertEquals(List.of(0L, 1L), List.of(count(queue), count(listener.shipments)));
    }

    @Test
    void aBranchRollsBackIfItsListenerOutlastsTheTimeout() throws Exception {
        resource.setTransactionTimeout(1);
        Xid xid = start(resource);
        SlowListener listener = new SlowListener();
        assertRolledBack(() -> resource.end(xid, XAResource.TMSUCCESS));
        listener.assertSendIsRefused();
    }

    @Test
    void aListenerWhoseBranchIsRolledBackDoesNotSendInTheNextOne() throws Exception {
        Xid xid = start(resource);
        SlowListener listener = new SlowListener();
        resource.rollback(xid);
        Xid next = start(resource);
        listener.assertSendIsRefused();
        resource.rollback(next);
    }

    @Test
    void aListenerEndsItsOwnBranchAndStartsTheNext() throws Exception {
        Queue shipments = newQueue(Map.of());
        send(queue, "order");
        Xid first = start(resource);
        FutureTask<Xid> call = new FutureTask<>(() -> {
            context.createProducer().send(shipments, "committed");
            resource.end(first, XAResource.TMSUCCESS);
            resource.commit(first, true);
            Xid next = start(resource);
            context.createProducer().send(shipments, "rolled back");
            return next;
        });
        context.createConsumer(queue).setMessageListener(message -> call.run());
        resource.rollback(call.get());
        context.close();
        assertEquals(List.of(List.of(), List.of("committed")), List.of(texts(queue), texts(shipments)));
    }
}
