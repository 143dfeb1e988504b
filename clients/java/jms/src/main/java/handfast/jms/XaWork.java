package handfast.jms;

import handfast.Handfast;
import handfast.Received;
import handfast.SendOptions;
import handfast.Stop;
import handfast.XaSession;
import jakarta.jms.IllegalStateException;
import jakarta.jms.JMSException;
import java.time.Duration;
import javax.transaction.xa.XAResource;

/** The branches of an XA session. Between them, each send commits alone. */
final class XaWork extends Work {
    /** The calls in a branch take turns, so a listener's wait lets those of other threads in after this time. */
    private static final Duration LISTENER_WAIT_MAX = Duration.ofMillis(100);

    private final XaSession session;

    XaWork(Handfast client) {
        super(client);
        session = client.xaSession();
    }

    XAResource resource() {
        return session.getXAResource();
    }

    void observeBoundaries(Runnable before, Runnable after) {
        session.observeBoundaries(before, after);
    }

    boolean hasLostBranch() {
        return session.hasLostBranch();
    }

    /**
     * A pool also lends an XA session to a program that has asked for a transacted one, and does not pass that mode on.
     * So outside of a branch, only a temporary queue, whose messages may be lost anyway, acknowledges automatically.
     */
    @Override
    Delivery receive(Source source, Duration wait, Stop stop) throws JMSException {
        if (!session.isInBranch()) {
            if (Destinations.isTemporary(source.queue())) {
                return super.receive(source, wait, stop);
            }
            throw new IllegalStateException("this XA session is in no branch, so no rollback could return a message; "
                    + "receive in a JTA transaction, or through a HandfastConnectionFactory without an XA pool");
        }
        boolean isInListener = Dispatcher.current() != null;
        Duration limited = isInListener && wait.compareTo(LISTENER_WAIT_MAX) > 0 ? LISTENER_WAIT_MAX : wait;
        Received received = Errors.checked(() -> session.receive(source.queue(), source.options(limited, stop)));
        return received == null ? null : new Delivery(received, null);
    }

    @Override
    void refuse(Delivery delivery, JMSException cause) throws JMSException {
        super.refuse(delivery, cause);
        failBranch(cause);
    }

    @Override
    void failBranch(JMSException cause) throws JMSException {
        if (session.isInBranch() && !session.hasLostBranch()) {
            Errors.runChecked(() -> session.setRollbackOnly(cause));
        }
    }

    @Override
    void enterListener() {
        session.bindThread();
    }

    @Override
    void leaveListener(Delivery delivery, Errors.Action giveBack) throws JMSException {
        session.unbindThread();
        super.leaveListener(delivery, giveBack);
    }

    @Override
    boolean sendsInTransaction() {
        return session.isInBranch();
    }

    @Override
    String send(String queue, handfast.Message message, SendOptions options, boolean timed) throws JMSException {
        return session.isInBranch() ? Errors.checked(() -> session.send(queue, message, options))
                : super.send(queue, message, options, timed);
    }

    @Override
    void close() {
        session.close();
    }
}
