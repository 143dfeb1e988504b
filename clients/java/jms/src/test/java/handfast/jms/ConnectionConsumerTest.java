package handfast.jms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import handfast.ReceiveOptions;
import handfast.TestXid;
import jakarta.jms.Connection;
import jakarta.jms.DeliveryMode;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.ServerSession;
import jakarta.jms.ServerSessionPool;
import jakarta.jms.Session;
import jakarta.jms.Topic;
import jakarta.jms.XAConnection;
import jakarta.jms.XASession;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.Semaphore;
import java.util.stream.IntStream;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;
import org.junit.jupiter.api.Test;

/** Makes the calls of an application server. The real one runs in .ci/app-servers.sh. */
class ConnectionConsumerTest extends ServerFixture {
    /** A pool of one session. */
    private record Pool(Session getSession, Runnable work, Semaphore free) implements ServerSessionPool, ServerSession {
        Pool(Session session, Runnable work) {
            this(session, work, new Semaphore(1));
        }

        @Override
        public ServerSession getServerSession() {
            free.acquireUninterruptibly();
            return this;
        }

        @Override
        public void start() {
            new Thread(() -> {
                work.run();
                free.release();
            }).start();
        }
    }

    private final BlockingQueue<Message> seen = new LinkedBlockingQueue<>();

    /** Returns whether the branch has committed, which the body asks for with true. */
    private static boolean inBranch(XASession pooled, Errors.Call<Boolean> body) {
        XAResource resource = pooled.getXAResource();
        Xid xid = new TestXid(7, UUID.randomUUID().toString(), "bean");
        try {
            resource.start(xid, XAResource.TMNOFLAGS);
            boolean commits = Errors.unchecked(body);
            resource.end(xid, commits ? XAResource.TMSUCCESS : XAResource.TMFAIL);
            resource.prepare(xid);
            resource.commit(xid, false);
            return true;
        } catch (XAException error) {
            assertEquals(XAException.XA_RBROLLBACK, error.errorCode);
            return false;
        }
    }

    private void consume(Connection owner, Session pooled, Runnable work) throws JMSException {
        owner.createConnectionConsumer(queue, null, new Pool(pooled, work), 1);
        owner.start();
    }

    @Test
    void aBranchThatStartsInTheListenerDecidesAboutTheMessage() throws Exception {
        queue = newQueue(Map.of("order", "strict", "retry", "1ms", "max-abandoned", "3"));
        send(queue, "bad", "good");
        try (XAConnection xa = factory.createXAConnection()) {
            XASession pooled = xa.createXASession();
            pooled.setMessageListener(message ->
                    inBranch(pooled, () -> seen.add(message) && "good".equals(message.getBody(String.class))));
            consume(xa, pooled, pooled);
            for (int count = 1; count <= 3; count++) {
                assertDelivery("bad", count, seen.take());
            }
            assertDelivery("good", 1, seen.take());
        }
        assertEquals(0, count(queue));
    }

    @Test
    void aBranchAroundRunRollsBackIfTheListenerThrows() throws Exception {
        try (XAConnection xa = factory.createXAConnection()) {
            XASession pooled = xa.createXASession();
            pooled.setMessageListener(this::failOnce);
            send(queue, "a");
            consume(xa, pooled, () -> inBranch(pooled, () -> {
                pooled.run();
                return true;
            }));
            await(() -> count(queue) == 0);
            assertEquals(2, seen.size());
        }
    }

    private void failOnce(Message message) {
        seen.add(message);
        if (!Errors.unchecked(message::getJMSRedelivered)) {
            throw new IllegalStateException("the first delivery fails");
        }
    }

    @Test
    void anXaSessionConsumesNothingWithoutABranch() throws Exception {
        try (XAConnection xa = factory.createXAConnection()) {
            XASession pooled = xa.createXASession();
            pooled.setMessageListener(seen::add);
            send(queue, "a");
            consume(xa, pooled, pooled);
            assertDelivery("a", 1, seen.take());
            assertDelivery("a", 2, seen.take());
        }
        assertEquals("a", next(queue).getBody(String.class));
    }

    @Test
    void aBranchCannotCommitIfAnotherConsumerHasTakenItsMessage() throws Exception {
        CompletableFuture<Boolean> committed = new CompletableFuture<>();
        Semaphore taken = new Semaphore(0);
        try (XAConnection xa = factory.createXAConnection()) {
            XASession pooled = xa.createXASession();
            pooled.setMessageListener(message -> {
                seen.add(message);
                taken.acquireUninterruptibly();
                committed.complete(inBranch(pooled, () -> true));
            });
            send(queue, "a");
            consume(xa, pooled, pooled);
            seen.take();
            Future<Message> other = background(() -> next(queue));
            await(() -> client.queue(queue.getQueueName()).waitingReceives() > 0);
            taken.release();
            assertEquals(false, committed.get());
            assertEquals("a", other.get().getBody(String.class));
        }
    }

    @Test
    void aMessageThatExpiresWhileThePoolIsBusyReachesNoBean() throws Exception {
        try (XAConnection xa = factory.createXAConnection()) {
            XASession pooled = xa.createXASession();
            pooled.setMessageListener(message -> inBranch(pooled, () -> seen.add(message)));
            Pool busy = new Pool(pooled, pooled, new Semaphore(0));
            xa.createConnectionConsumer(queue, null, busy, 1);
            xa.start();
            session.createProducer(queue).send(session.createTextMessage("stale"), DeliveryMode.PERSISTENT, 4, 500);
            send(queue, "fresh");
            Thread.sleep(600);
            busy.free().release();
            assertDelivery("fresh", 1, seen.take());
        }
    }

    @Test
    void aStopReturnsTheMessageThatWaitsForThePool() throws Exception {
        Session pooled = connection.createSession();
        pooled.setMessageListener(seen::add);
        Pool busy = new Pool(pooled, () -> { }, new Semaphore(0));
        send(queue, "a", "b");
        connection.createConnectionConsumer(queue, null, busy, 1);
        await(busy.free()::hasQueuedThreads);
        Thread stopping = new Thread(() -> Errors.runUnchecked(connection::stop));
        stopping.start();
        await(() -> stopping.getState() == Thread.State.WAITING);
        busy.free().release();
        stopping.join();
        assertEquals("a", client.receive(queue.getQueueName(), ReceiveOptions.waiting(PATIENCE)).text());
        await(busy.free()::tryAcquire);
    }

    @Test
    void twoApplicationServersCommitEachMessageOnce() throws Exception {
        List<String> texts = IntStream.range(0, 40).mapToObj(Integer::toString).sorted().toList();
        try (XAConnection first = factory.createXAConnection(); XAConnection second = factory.createXAConnection()) {
            for (XAConnection xa : List.of(first, second)) {
                XASession pooled = xa.createXASession();
                pooled.setMessageListener(message -> {
                    if (inBranch(pooled, () -> true)) {
                        seen.add(message);
                    }
                });
                consume(xa, pooled, pooled);
            }
            send(queue, texts.toArray(String[]::new));
            await(() -> count(queue) == 0);
        }
        assertEquals(texts,
                seen.stream().map(message -> Errors.unchecked(() -> message.getBody(String.class))).sorted().toList());
    }

    @Test
    void aDurableSubscriptionFeedsASessionThatAcknowledgesAutomatically() throws Exception {
        run("queue", "create", "prices", "--topic");
        Topic topic = session.createTopic("prices");
        Session pooled = connection.createSession();
        pooled.setMessageListener(this::failOnce);
        connection.createSharedDurableConnectionConsumer(topic, "bean", null, new Pool(pooled, pooled), 1).close();
        send(topic, "a");
        connection.createSharedDurableConnectionConsumer(topic, "bean", null, new Pool(pooled, pooled), 1);
        assertDelivery("a", 1, seen.take());
        assertDelivery("a", 2, seen.take());
        assertThrows(JMSException.class, () -> connection.createSession(true, 0).setMessageListener(seen::add));
    }

    @Test
    void aFailureOfThePoolIsReportedAndReturnsTheMessage() throws Exception {
        CompletableFuture<JMSException> reported = new CompletableFuture<>();
        connection.setExceptionListener(reported::complete);
        send(queue, "a");
        connection.createConnectionConsumer(queue, null, () -> {
            throw new JMSException("no thread");
        }, 1);
        assertEquals("no thread", reported.get().getMessage());
        assertEquals(0, client.receive(queue.getQueueName(), ReceiveOptions.waiting(PATIENCE)).abandoned());
    }
}
