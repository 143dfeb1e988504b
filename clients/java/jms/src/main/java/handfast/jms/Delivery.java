package handfast.jms;

import handfast.Blame;
import handfast.Received;
import handfast.Transaction;
import handfast.UnknownOutcomeException;
import jakarta.jms.JMSException;
import java.util.function.Consumer;

/**
 * A message that has been received.
 *
 * @param own the transaction that has only this message; null if the message is part of the session's transaction,
 *     and then the methods do nothing
 */
record Delivery(Received received, Transaction own) {
    /** If the answer is lost, the message counts as acknowledged: it may be gone, so the application must get it. */
    void acknowledge() throws JMSException {
        end(transaction -> {
            try {
                transaction.commit();
            } catch (UnknownOutcomeException unknown) {
                Errors.LOG.log(System.Logger.Level.WARNING, received + " may be delivered again", unknown);
            }
        });
    }

    /** Returns the message to its place, as if it had not been received. */
    void release() throws JMSException {
        end(transaction -> transaction.rollback(Blame.NONE, ""));
    }

    /** Has the message redelivered, and counts this delivery. */
    void abandon(String reason) throws JMSException {
        end(transaction -> transaction.rollback(Blame.UNKNOWN, reason));
    }

    /** The same, but the exception decides whether the delivery counts. */
    void abandon(Throwable cause) throws JMSException {
        end(transaction -> transaction.rollback(cause));
    }

    private void end(Consumer<Transaction> how) throws JMSException {
        if (own != null) {
            Errors.runChecked(() -> how.accept(own));
        }
    }
}
