package handfast.jms;

import handfast.Handfast;
import handfast.Received;
import handfast.Stop;
import handfast.XaSession;
import jakarta.jms.JMSException;
import java.time.Duration;
import java.util.concurrent.atomic.AtomicReference;
import javax.transaction.xa.XAResource;

/**
 * The branches of an XA session. Outside of a branch it acknowledges automatically, as connection pools expect.
 *
 * <p>A pool also lends such a session to a container that has asked for a transacted one, and that ignores the refusals
 * of its commits and rollbacks. Once either has followed a receive, acknowledgments wait for the next such call.
 */
final class XaWork extends Work {
    /** The calls in a branch take turns, so a listener's wait lets those of other threads in after this time. */
    private static final Duration LISTENER_WAIT_MAX = Duration.ofMillis(100);

    private final XaSession session;
    /** The message that the program has got, and whose acknowledgment waits. */
    private final AtomicReference<Delivery> deferred = new AtomicReference<>();
    /** The latest receive was the program's own, and no branch has been active since it began. */
    private volatile boolean hasReceivedAlone;
    private volatile boolean defers;
    /** Names the message of the latest receive, if it was acknowledged at once. */
    private volatile String acknowledged;

    XaWork(Handfast client) {
        super(client);
        session = client.xaSession();
    }

    XAResource resource() {
        return session.getXAResource();
    }

    void observeBoundaries(Runnable before, Runnable after) {
        session.observeBoundaries(before, () -> {
            hasReceivedAlone = false;
            after.run();
        });
    }

    @Override
    Delivery receive(Source source, Duration wait, Stop stop) throws JMSException {
        acknowledgeDeferred();
        acknowledged = null;
        boolean isInListener = Dispatcher.current() != null;
        if (!session.isInBranch()) {
            hasReceivedAlone = !isInListener;
            return super.receive(source, wait, stop);
        }
        Duration limited = isInListener && wait.compareTo(LISTENER_WAIT_MAX) > 0 ? LISTENER_WAIT_MAX : wait;
        Received received = Errors.checked(() -> session.receive(source.queue(), source.options(limited, stop)));
        return received == null ? null : new Delivery(received, null);
    }

    @Override
    void acknowledge(Delivery delivery) throws JMSException {
        if (delivery.own() == null) {
            return;
        }
        if (defers) {
            deferred.set(delivery);
        } else {
            delivery.acknowledge();
            acknowledged = delivery.received().toString();
        }
    }

    @Override
    void commit() throws JMSException {
        defers |= hasReceivedAlone;
        acknowledged = null;
        Delivery delivery = deferred.getAndSet(null);
        if (delivery != null) {
            delivery.acknowledge();
        }
    }

    @Override
    void rollback(String reason) throws JMSException {
        defers |= hasReceivedAlone;
        Delivery delivery = deferred.getAndSet(null);
        if (delivery != null) {
            delivery.abandon(reason);
        } else if (hasReceivedAlone && acknowledged != null) {
            Errors.LOG.log(System.Logger.Level.ERROR, acknowledged + " does not come again, because an XA session has "
                    + "acknowledged it outside of a branch; use a transaction manager, or a factory without XA");
        }
    }

    @Override
    void acknowledgeDeferred() {
        Delivery delivery = deferred.getAndSet(null);
        try {
            if (delivery != null) {
                delivery.acknowledge();
            }
        } catch (JMSException error) {
            Errors.LOG.log(System.Logger.Level.WARNING, delivery.received() + " will be delivered again", error);
        }
    }

    @Override
    boolean sendsInTransaction() {
        return session.isInBranch();
    }

    @Override
    String send(String queue, handfast.Message message, boolean timed) throws JMSException {
        if (!session.isInBranch()) {
            return super.send(queue, message, timed);
        }
        return Errors.checked(() -> session.send(queue, message));
    }

    @Override
    void close() {
        session.close();
    }
}
