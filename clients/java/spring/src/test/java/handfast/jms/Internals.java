package handfast.jms;

import jakarta.jms.Session;
import java.lang.reflect.Field;
import java.nio.channels.SocketChannel;
import java.util.List;

/** What tests of lost connections need, and JMS does not offer. */
public final class Internals {
    private Internals() { }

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
}
