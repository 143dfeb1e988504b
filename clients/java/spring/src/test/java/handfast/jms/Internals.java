package handfast.jms;

import handfast.Transaction;
import jakarta.jms.Message;
import java.lang.reflect.Field;

/** What the history of a crash test needs, and JMS does not offer. */
public final class Internals {
    private Internals() { }

    /** Returns the ID of the transaction that has received the message. */
    public static String transactionId(Message received) throws ReflectiveOperationException {
        Field field = LocalWork.class.getDeclaredField("transaction");
        field.setAccessible(true);
        return ((Transaction) field.get(((JmsMessage) received).session().work())).id();
    }

    public static void setReservedHeader(Message message, String name, String value) {
        ((JmsMessage) message).properties().put(name, value);
    }
}
