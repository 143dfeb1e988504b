package handfast.jms;

import handfast.Handfast;
import handfast.Message;
import handfast.SendOptions;

/**
 * A framework's transaction that takes over the sends of the current thread. See
 * {@link HandfastConnectionFactory#sendInOuterTransactions}.
 */
@FunctionalInterface
public interface OuterTransaction {
    /** Sends a message if this transaction commits. The client is that of the sender's connection. */
    void send(Handfast client, String queue, Message message, SendOptions options);

    /** Returns whether sends still wait for the commit, so that a request gets a warning. Any thread may ask. */
    default boolean isOpen() {
        return false;
    }
}
