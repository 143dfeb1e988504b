package handfast.jms;

import handfast.Handfast;
import handfast.ReceiveOptions;
import handfast.Received;
import handfast.SendOptions;
import handfast.Stop;
import handfast.Transaction;
import jakarta.jms.JMSException;
import java.time.Duration;
import java.util.function.BooleanSupplier;

/**
 * The transactions of a session that acknowledges automatically: each received message has its own, and sends have
 * none. The subclasses serve the other kinds of session.
 */
class Work {
    /** The specification has no timeout, so a transaction gets the longest that the server allows. */
    static final Duration TIMEOUT = Duration.ofHours(24);
    static final String RECOVERED = "the JMS session was recovered";

    final Handfast client;

    Work(Handfast client) {
        this.client = client;
    }

    final Transaction begin() {
        return client.begin(TIMEOUT);
    }

    /** Returns null if there is no message, which may be before the wait is over. */
    Delivery receive(Source source, Duration wait, Stop stop) throws JMSException {
        return receiveAlone(source.queue(), source.options(wait, stop));
    }

    /** Receives in a new transaction. */
    final Delivery receiveAlone(String queue, ReceiveOptions options) throws JMSException {
        Transaction own = begin();
        Received received = null;
        try {
            received = Errors.checked(() -> own.receive(queue, options));
            return received == null ? null : new Delivery(received, own);
        } finally {
            if (received == null) {
                own.close();
            }
        }
    }

    /** Follows a receive whose message the program must not get. A transaction that has it can no longer commit. */
    void refuse(Delivery delivery, JMSException cause) throws JMSException {
        delivery.release();
    }

    /** Keeps the calling thread's XA branch from committing, because a database may take part in its transaction. */
    void failBranch(JMSException cause) throws JMSException {
        // This session has no branches.
    }

    /** Precedes the call of a listener, on its thread. */
    void enterListener() {
        // Only in an XA session does a listener's work depend on its message.
    }

    /** Follows that call. {@code giveBack} is null unless the message has to come again. */
    void leaveListener(Delivery delivery, Errors.Action giveBack) throws JMSException {
        if (giveBack == null) {
            delivery.acknowledge();
        } else {
            giveBack.run();
        }
    }

    boolean sendsInTransaction() {
        return false;
    }

    /** Returns whether sends commit with a received message, or with the work of other resources. */
    boolean bindsSends() {
        return sendsInTransaction();
    }

    /** Returns whether {@link #send} may keep a message until the commit, and then returns null for its id. */
    boolean defersSends() {
        return false;
    }

    /** Returns a test of whether the latest send is known to be waiting for its commit. */
    BooleanSupplier watchLastSend() {
        return () -> false;
    }

    /** Returns the id that the server has assigned. The times of a {@code timed} message begin with this call. */
    String send(String queue, handfast.Message message, SendOptions options, boolean timed) throws JMSException {
        return Errors.checked(() -> client.send(queue, message, options).ids().get(0));
    }

    /** The same for a message that is too large to wait for the commit. */
    String sendLarge(String queue, handfast.Message message) throws JMSException {
        return send(queue, message, SendOptions.DEFAULT, true);
    }

    /** Commits or acknowledges what the session has done. */
    void commit() throws JMSException {
        // Each message has been acknowledged by itself.
    }

    void rollback(String reason) throws JMSException {
        // No message waits for its acknowledgment.
    }

    /** Follows a stop or the close of a consumer. Returns a prefetched message, and awaits pending outcomes. */
    void pauseReceiving() {
        // Only a commit leaves either behind.
    }

    void close() {
        // Nothing outlasts a call.
    }
}
