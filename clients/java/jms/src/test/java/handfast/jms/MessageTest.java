package handfast.jms;

import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.jms.BytesMessage;
import jakarta.jms.JMSException;
import jakarta.jms.MapMessage;
import jakarta.jms.Message;
import jakarta.jms.MessageEOFException;
import jakarta.jms.MessageFormatException;
import jakarta.jms.MessageNotReadableException;
import jakarta.jms.MessageNotWriteableException;
import jakarta.jms.ObjectMessage;
import jakarta.jms.StreamMessage;
import java.io.Serializable;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Date;
import java.util.HashMap;
import java.util.Hashtable;
import java.util.List;
import java.util.Map;
import javax.naming.Context;
import javax.naming.InitialContext;
import javax.naming.NameNotFoundException;
import javax.naming.Referenceable;
import org.junit.jupiter.api.Test;

/** The rules of the specification for messages, which need no server. */
class MessageTest {
    private interface Getter {
        Object get(MapMessage message) throws JMSException;
    }

    @Test
    void valuesConvertByTheTable() throws JMSException {
        List<Getter> columns = List.of(m -> m.getBoolean("v"), m -> m.getByte("v"), m -> m.getShort("v"),
                m -> m.getChar("v"), m -> m.getInt("v"), m -> m.getLong("v"), m -> m.getFloat("v"),
                m -> m.getDouble("v"), m -> m.getString("v"), m -> m.getBytes("v"));
        Map<Object, String> rows = Map.of(true, "X.......X.", (byte) 7, ".XX.XX..X.", (short) 7, "..X.XX..X.",
                '7', "...X....X.", 7, "....XX..X.", 7L, ".....X..X.", 7f, "......XXX.", 7d, ".......XX.",
                "7", "XXX.XXXXX.", new byte[] {7}, ".........X");
        for (Map.Entry<Object, String> row : rows.entrySet()) {
            MapMessage message = new JmsMapMessage();
            message.setObject("v", row.getKey());
            StringBuilder found = new StringBuilder();
            for (Getter column : columns) {
                try {
                    assertTrue(!(column.get(message) instanceof Number number) || number.doubleValue() == 7);
                    found.append('X');
                } catch (MessageFormatException invalid) {
                    found.append('.');
                }
            }
            assertEquals(row.getValue(), found.toString(), row.getKey().getClass().getName());
        }
    }

    @Test
    void aMissingValueIsReadAsValueOfNull() throws JMSException {
        MapMessage message = new JmsMapMessage();
        assertFalse(message.getBooleanProperty("x"));
        assertNull(message.getStringProperty("x"));
        assertNull(message.getBytes("x"));
        assertThrows(NumberFormatException.class, () -> message.getIntProperty("x"));
        assertThrows(NullPointerException.class, () -> message.getDoubleProperty("x"));
        assertThrows(NullPointerException.class, () -> message.getChar("x"));
    }

    @Test
    void badNamesAndValuesAreRefused() {
        MapMessage message = new JmsMapMessage();
        for (String name : Arrays.asList(null, "", "handfast-sender")) {
            assertThrows(IllegalArgumentException.class, () -> message.setIntProperty(name, 1));
        }
        assertThrows(IllegalArgumentException.class, () -> message.setInt("", 1));
        for (Object value : List.of('c', new byte[1], new Date())) {
            assertThrows(MessageFormatException.class, () -> message.setObjectProperty("x", value));
        }
        assertThrows(MessageFormatException.class, () -> message.setObject("x", new Date()));
        assertThrows(MessageFormatException.class, () -> new JmsBytesMessage().writeObject(new Date()));
        assertThrows(NullPointerException.class, () -> new JmsBytesMessage().writeObject(null));
        assertThrows(MessageFormatException.class, () -> new JmsObjectMessage(new ArrayList<>(List.of(new Object()))));
    }

    @Test
    void bodyAndPropertiesBecomeWritableSeparately() throws JMSException {
        JmsTextMessage message = new JmsTextMessage("a");
        message.setIntProperty("n", 1);
        message.delivered(null);
        message.setJMSType("header fields stay writable");
        assertThrows(MessageNotWriteableException.class, () -> message.setText("b"));
        message.clearBody();
        assertNull(message.getText());
        message.setText("b");
        assertThrows(MessageNotWriteableException.class, () -> message.setIntProperty("n", 2));
        message.clearProperties();
        assertFalse(message.propertyExists("n"));
        message.setIntProperty("n", 2);
        assertEquals("b", message.getBody(CharSequence.class));
    }

    @Test
    void bytesAreWriteOnlyUntilResetAndAFailedReadDoesNotAdvance() throws JMSException {
        BytesMessage message = new JmsBytesMessage();
        message.writeUTF("\u00e4");
        message.writeObject((short) -2);
        message.writeByte((byte) 9);
        assertThrows(MessageNotReadableException.class, message::getBodyLength);
        assertThrows(MessageNotReadableException.class, message::readByte);
        message.reset();
        assertThrows(MessageNotWriteableException.class, () -> message.writeInt(1));
        assertEquals(7, message.getBodyLength());
        assertEquals("\u00e4", message.readUTF());
        assertThrows(MessageEOFException.class, message::readInt);
        assertEquals(65_534, message.readUnsignedShort());
        assertThrows(IndexOutOfBoundsException.class, () -> message.readBytes(new byte[2], 3));
        assertEquals(1, message.readBytes(new byte[2]));
        assertEquals(-1, message.readBytes(new byte[2]));
        assertEquals(7, message.getBody(byte[].class).length);
        assertEquals(2, message.readShort());
    }

    @Test
    void aStreamReadsByteArraysInParts() throws JMSException {
        StreamMessage message = new JmsStreamMessage();
        for (Object value : Arrays.asList(new byte[] {1, 2, 3, 4}, new byte[0], null, "x")) {
            message.writeObject(value);
        }
        assertThrows(MessageNotReadableException.class, message::readObject);
        message.reset();
        byte[] buffer = new byte[2];
        assertEquals(2, message.readBytes(buffer));
        assertThrows(MessageFormatException.class, message::readObject);
        assertEquals(2, message.readBytes(buffer));
        assertArrayEquals(new byte[] {3, 4}, buffer);
        assertEquals(-1, message.readBytes(buffer));
        assertEquals(0, message.readBytes(buffer));
        assertEquals(-1, message.readBytes(buffer));
        assertThrows(NumberFormatException.class, message::readInt);
        assertThrows(MessageFormatException.class, () -> message.readBytes(buffer));
        assertEquals("x", message.readString());
        assertThrows(MessageEOFException.class, message::readString);
    }

    @Test
    void getBodyChecksTheTypeOnlyIfThereIsABody() throws JMSException {
        for (Message empty : List.of(new JmsMessage(), new JmsTextMessage(null), new JmsMapMessage(),
                new JmsBytesMessage(), new JmsObjectMessage(null))) {
            assertTrue(empty.isBodyAssignableTo(Boolean.class));
            assertNull(empty.getBody(Boolean.class));
        }
        assertFalse(new JmsTextMessage("a").isBodyAssignableTo(Integer.class));
        assertThrows(MessageFormatException.class, () -> new JmsTextMessage("a").getBody(Integer.class));
        assertFalse(new JmsStreamMessage().isBodyAssignableTo(Object.class));
        assertThrows(MessageFormatException.class, () -> new JmsStreamMessage().getBody(Object.class));
    }

    @Test
    void onlyTrustedClassesAreDeserialized() throws JMSException {
        HashMap<String, Object> object = new HashMap<>(Map.of("day", List.of(Duration.ofDays(1))));
        byte[] bytes = new JmsObjectMessage(object).serialized();
        ObjectMessage untrusted = new JmsObjectMessage(bytes, new TrustedPackages(List.of("java.t")));
        String text = assertThrows(MessageFormatException.class, untrusted::getObject).getMessage();
        assertTrue(text.contains("\"java.time\"") && text.contains("trustedPackages"), text);
        assertFalse(untrusted.isBodyAssignableTo(Object.class));
        assertEquals(object, new JmsObjectMessage(bytes, new TrustedPackages(List.of("java"))).getObject());

        byte[] array = new JmsObjectMessage(new long[0]).serialized();
        array[array.length - 4] = 0x7f;
        assertThrows(MessageFormatException.class, () -> new TrustedPackages(List.of()).deserialize(array));
    }

    @Test
    void factoriesAndDestinationsSurviveJndiAndSerialization() throws Exception {
        HandfastXAConnectionFactory factory = new HandfastXAConnectionFactory("http://127.0.0.1:1");
        factory.setKey("k");
        factory.setClientID("c");
        factory.setTrustedPackages(List.of("a", "b"));
        factory.setPrefetch(1);
        for (Referenceable original : List.of(factory, new HandfastQueue("q"), new HandfastTopic("t"))) {
            Object restored = new HandfastObjectFactory().getObjectInstance(original.getReference(), null, null, null);
            Object copy = new JmsObjectMessage((Serializable) restored).getObject();
            assertEquals(original.getClass(), copy.getClass());
            assertEquals(original.getReference(), ((Referenceable) copy).getReference());
        }
        Context context = new InitialContext(new Hashtable<>(Map.of(
                Context.INITIAL_CONTEXT_FACTORY, HandfastInitialContextFactory.class.getName(),
                Context.PROVIDER_URL, factory.getUrl(), "queue.jms/in", "orders")));
        assertEquals(new HandfastQueue("orders"), context.lookup("jms/in"));
        assertEquals(new HandfastTopic("prices"), context.lookup("dynamicTopics/prices"));
        assertEquals(factory.getUrl(), ((HandfastConnectionFactory) context.lookup("ConnectionFactory")).getUrl());
        assertThrows(NameNotFoundException.class, () -> context.lookup("jms/out"));
        context.close();
    }

    @Test
    void prefetchIsZeroOrOne() throws Exception {
        HandfastConnectionFactory factory = new HandfastConnectionFactory();
        assertThrows(IllegalArgumentException.class, () -> factory.setPrefetch(-1));
        assertThrows(IllegalArgumentException.class, () -> factory.setPrefetch(2));
        assertEquals(0, factory.getPrefetch());
        assertEquals(1, withPrefetch("1 ").getPrefetch());
        assertThrows(IllegalArgumentException.class, () -> withPrefetch("true"));
    }

    private static HandfastConnectionFactory withPrefetch(String value) throws Exception {
        return (HandfastConnectionFactory) new HandfastInitialContextFactory()
                .getInitialContext(new Hashtable<>(Map.of("prefetch", value))).lookup("ConnectionFactory");
    }
}
