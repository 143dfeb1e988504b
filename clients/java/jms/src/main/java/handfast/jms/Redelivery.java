package handfast.jms;

import handfast.Blame;
import handfast.Handfast;
import handfast.HandfastException;
import handfast.Transaction;

/**
 * Rolls back received messages so that their delivery counts (P103). The server answers a rollback before the count is
 * durable, and keeps the messages locked until then. A receive in that time would find nothing, or overtake them.
 */
final class Redelivery {
    private Redelivery() {}

    /** Returns once the messages are back. */
    static void rollBack(Handfast client, Transaction transaction, String reason) {
        transaction.rollback(Blame.UNKNOWN, reason);
        try {
            // The server applies its log in order, and this is the one logged request that needs no permission.
            client.createTemporaryQueue().close();
        } catch (HandfastException error) {
            Errors.LOG.log(System.Logger.Level.DEBUG, "the messages of a rollback may return later", error);
        }
    }
}
