package handfast.jms;

import handfast.Transaction;
import jakarta.jms.Message;
import jakarta.jms.Session;
import java.lang.reflect.Field;
import java.nio.channels.SocketChannel;
import java.util.List;

/** What tests of crashes need, and JMS does not offer. */
public final class Internals {
    private Internals() { }

    /** Returns the ID of the transaction that has received the message. */
    public static String transactionId(Message received) throws ReflectiveOperationException {
        return ((Transaction) read(((JmsMessage) received).session().work(), "transaction")).id();
    }

    /** Returns the connection to the server that the session's transaction uses. */
    public static SocketChannel socket(Session session) throws ReflectiveOperationException {
        Object value = ((JmsSession) session).work();
        for (String name : List.of("transaction", "work", "session", "link", "channel")) {
            value = read(value, name);
        }
        return (SocketChannel) value;
    }

    private static Object read(Object owner, String name) throws ReflectiveOperationException {
        Field field = owner.getClass().getDeclaredField(name);
        field.setAccessible(true);
        return field.get(owner);
    }

    public static void setReservedHeader(Message message, String name, String value) {
        ((JmsMessage) message).properties().put(name, value);
    }
}
