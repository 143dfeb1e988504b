package handfast.jms;

import handfast.Handfast;
import handfast.Message;
import handfast.SendOptions;

/**
 * A framework's transaction that takes over the sends of the current thread. See
 * {@link HandfastConnectionFactory#sendInOuterTransactions}.
 */
public interface OuterTransaction {
    /** Sends a message if this transaction commits. The client is that of the sender's connection. */
    void send(Handfast client, String queue, Message message, SendOptions options);

    /** Returns whether sends still wait for the commit. Receives are refused meanwhile. Any thread may ask. */
    boolean isOpen();

    /** Keeps an open transaction from committing, because a send has failed or its session has rolled back. */
    void fail(Throwable cause);
}
