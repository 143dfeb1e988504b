package handfast.jms;

import handfast.Handfast;
import handfast.ReceiveOptions;
import handfast.Received;
import handfast.Stop;
import handfast.XaSession;
import jakarta.jms.IllegalStateException;
import jakarta.jms.JMSException;
import jakarta.jms.ServerSession;
import jakarta.jms.ServerSessionPool;
import java.time.Duration;
import java.time.Instant;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/**
 * The work of a connection consumer: it receives each message in a transaction of its own, and loads it into a session
 * of an application server's pool.
 *
 * <p>The XA branch begins only after that, and the message is unlocked for a moment while it moves there. A waiting
 * receive would get it then, so two application servers would take it from each other for ever. That is why this
 * class polls.
 */
final class PoolWork extends Work {
    private static final long PAUSE_MS_MAX = 100;

    /** A message for a session of the pool. The monitor {@code polling} keeps its consumer from receiving. */
    record Loaded(JmsConsumer consumer, Delivery delivery, Object polling) {
        void moveTo(XaSession branch) {
            synchronized (polling) {
                branch.takeOver(delivery.own(), delivery.received());
            }
        }
    }

    private final ServerSessionPool pool;
    private final Object polling = new Object();
    private String lastExpiredId;

    PoolWork(Handfast client, ServerSessionPool pool) {
        super(client);
        this.pool = pool;
    }

    /** Passes a message that waits for its retry, which would otherwise hold up the whole pool. */
    @Override
    Delivery receive(Source source, Duration wait, Stop stop) throws JMSException {
        ReceiveOptions options = source.selecting(ReceiveOptions.waiting(Duration.ZERO).withStop(stop));
        Deadline deadline = Deadline.in(wait.toMillis());
        for (long pauseMs = 1;; pauseMs = Math.min(2 * pauseMs, PAUSE_MS_MAX)) {
            synchronized (polling) {
                Delivery delivery = receiveAlone(source.queue(), options);
                if (delivery != null || stop.isStopped() || deadline.hasPassed()) {
                    return delivery;
                }
            }
            LockSupport.parkNanos(TimeUnit.MILLISECONDS.toNanos(pauseMs));
        }
    }

    @Override
    boolean passOn(JmsConsumer consumer, Delivery delivery) throws JMSException {
        Loaded loaded = new Loaded(consumer, delivery, polling);
        SessionListener target = null;
        try {
            ServerSession pooled = pool.getServerSession();
            if (!(pooled.getSession() instanceof JmsSession session) || session.getMessageListener() == null) {
                throw new IllegalStateException("a server session needs a session of Handfast with a message listener");
            }
            target = session.sessionListener();
            if (session.turns().isStarted() && !noteExpiry(delivery.received())) {
                target.load(loaded);
            } else {
                delivery.release();
            }
            // Only a start returns the session to its pool, also if it has no message.
            pooled.start();
            return true;
        } catch (JMSException | RuntimeException | Error error) {
            if (target == null || target.unload(loaded)) {
                delivery.release();
            }
            throw error;
        }
    }

    /**
     * Returns whether a message has expired, so that no branch could receive it. In a backlog, each one may do so while
     * it waits for the pool. The server's clock decides: a message that it delivers again has not expired.
     */
    private boolean noteExpiry(Received message) {
        Duration life = message.timeToBeReceived();
        Instant due = message.deliverAt() == null ? message.sentAt() : message.deliverAt();
        if (life == null || message.deadLetter() != null || due.plus(life).isAfter(Instant.now())
                || message.id().equals(lastExpiredId)) {
            return false;
        }
        lastExpiredId = message.id();
        return true;
    }
}
