package handfast.jms;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertArrayEquals;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.Received;
import handfast.Transaction;
import jakarta.jms.BytesMessage;
import jakarta.jms.DeliveryMode;
import jakarta.jms.JMSException;
import jakarta.jms.MapMessage;
import jakarta.jms.Message;
import jakarta.jms.MessageProducer;
import jakarta.jms.ObjectMessage;
import jakarta.jms.Queue;
import jakarta.jms.Session;
import jakarta.jms.StreamMessage;
import jakarta.jms.TextMessage;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Proxy;
import java.util.Arrays;
import java.util.Collections;
import java.util.Enumeration;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import org.junit.jupiter.api.Test;

/** What arrives of a message: between JMS programs, to and from native clients, and from other providers. */
class MappingTest extends ServerFixture {
    private static final List<Object> VALUES = Arrays.asList(true, (byte) -1, (short) 2, 3, 4, Long.MIN_VALUE, 0.1f,
            Float.NaN, -0.0, Double.NEGATIVE_INFINITY, "0815", "", "\"\\\n\u00e4\ud83d\ude00", null);

    private <M extends Message> M roundTrip(M message, Class<M> type) throws JMSException {
        session.createProducer(queue).send(message);
        return assertInstanceOf(type, next(queue));
    }

    @Test
    void valuesKeepTheirTypes() throws JMSException {
        MapMessage map = session.createMapMessage();
        StreamMessage stream = session.createStreamMessage();
        for (int i = 0; i < VALUES.size(); i++) {
            map.setObjectProperty("p" + i, VALUES.get(i));
            map.setObject("v" + i, VALUES.get(i));
            stream.writeObject(VALUES.get(i));
        }
        map.setChar("char", '\ud83d');
        stream.writeBytes(new byte[] {0, -1, 2}, 1, 2);
        map = roundTrip(map, MapMessage.class);
        stream = roundTrip(stream, StreamMessage.class);
        for (int i = 0; i < VALUES.size(); i++) {
            assertEquals(VALUES.get(i), map.getObjectProperty("p" + i));
            assertEquals(VALUES.get(i), map.getObject("v" + i));
            assertEquals(VALUES.get(i), stream.readObject());
        }
        assertEquals(VALUES.size() + 1, Collections.list((Enumeration<?>) map.getPropertyNames()).size());
        assertEquals('\ud83d', map.getChar("char"));
        assertArrayEquals(new byte[] {-1, 2}, (byte[]) stream.readObject());
    }

    @Test
    void emptyAndLargeBodiesArrive() throws JMSException {
        assertNull(roundTrip(session.createTextMessage(), TextMessage.class).getText());
        assertEquals("", roundTrip(session.createTextMessage(""), TextMessage.class).getText());
        assertNull(roundTrip(session.createObjectMessage(), ObjectMessage.class).getObject());
        assertEquals(7, roundTrip(session.createObjectMessage(7), ObjectMessage.class).getObject());
        assertEquals(JmsMessage.class, roundTrip(session.createMessage(), Message.class).getClass());
        assertFalse(roundTrip(session.createMapMessage(), MapMessage.class).getMapNames().hasMoreElements());
        byte[] large = new byte[600_000];
        new Random(1).nextBytes(large);
        BytesMessage bytes = session.createBytesMessage();
        bytes.writeBytes(large);
        assertArrayEquals(large, roundTrip(bytes, BytesMessage.class).getBody(byte[].class));
    }

    @Test
    void senderAndReceiverSeeTheSameHeaderFields() throws JMSException {
        Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
        String nativeId = "0".repeat(32) + "-1";
        List<String> ids = Arrays.asList(null, "", "x".repeat(65), nativeId, "ID:" + nativeId);
        for (int priority = 0; priority <= 9; priority++) {
            Session sender = priority % 2 == 0 ? session : transacted;
            Message sent = sender.createMessage();
            sent.setJMSCorrelationID(ids.get(priority % ids.size()));
            sent.setJMSType(priority == 0 ? null : "t".repeat((priority - 1) * 40));
            sent.setJMSReplyTo(priority < 5 ? queue : sender.createTopic("answers"));
            sender.createProducer(queue).send(sent, 1 + priority % 2, priority, priority * 1_000_000L);
            transacted.commit();
            assertTrue(sent.getJMSMessageID().startsWith("ID:"));
            assertEquals(priority, sent.getJMSPriority());
            assertEquals(fields(sent), fields(next(queue)));
        }
        Message binary = session.createMessage();
        binary.setJMSCorrelationIDAsBytes(new byte[] {-1, 0});
        assertArrayEquals(new byte[] {-1, 0}, roundTrip(binary, Message.class).getJMSCorrelationIDAsBytes());
    }

    private static List<Object> fields(Message m) throws JMSException {
        return Arrays.asList(m.getJMSMessageID(), m.getJMSTimestamp(), m.getJMSCorrelationID(), m.getJMSType(),
                m.getJMSReplyTo(), m.getJMSDestination(), m.getJMSDeliveryMode(), m.getJMSPriority(),
                m.getJMSExpiration(), m.getJMSDeliveryTime(), m.getJMSRedelivered());
    }

    @Test
    void aNativeClientReadsWhatJmsSends() throws JMSException {
        MapMessage map = session.createMapMessage();
        map.setInt("item", 7);
        map.setString("name", "bolt");
        map.setJMSType("order");
        map.setLongProperty("count", 2);
        map.setStringProperty("JMSXGroupID", "customer-7");
        session.createProducer(queue).send(map);
        Received received = client.receive(queue.getQueueName(), PATIENCE);
        assertEquals("{\"item\":7,\"name\":\"bolt\"}", received.text());
        assertEquals(List.of("order", "customer-7", 3), List.of(received.label(), received.key(), received.priority()));
        assertEquals("2", new String(received.headers().get("count"), UTF_8));
        assertEquals("{\"count\":\"long\"}", new String(received.headers().get("handfast-types"), UTF_8));
        assertEquals(map.getJMSMessageID(), "ID:" + received.id());
    }

    @Test
    void jmsReadsWhateverANativeClientSends() throws JMSException {
        String name = queue.getQueueName();
        String id = client.send(name, handfast.Message.text("[1").withPriority(7).withKey("k")
                .withHeader("handfast-body", "stream").withHeader("handfast-jms", "{")
                .withHeader("n", "x").withHeader("handfast-types", "{\"n\":\"int\"}"));
        TextMessage text = assertInstanceOf(TextMessage.class, next(queue));
        assertEquals(List.of("[1", "ID:" + id, 9, "x", "k"), List.of(text.getText(), text.getJMSMessageID(),
                text.getJMSPriority(), text.getObjectProperty("n"), text.getObjectProperty("JMSXGroupID")));

        client.send(name, handfast.Message.bytes(new byte[] {-1}).withCorrelationId(id));
        assertEquals("ID:" + id, assertInstanceOf(BytesMessage.class, next(queue)).getJMSCorrelationID());

        client.send(name, handfast.Message.text("{\"a\": 1, \"b\": 1.5}").withHeader("handfast-body", "map"));
        assertEquals(Map.of("a", 1L, "b", 1.5), next(queue).getBody(Object.class));
    }

    @Test
    void messagesOfOtherProvidersAreSent() throws JMSException {
        JmsStreamMessage stream = new JmsStreamMessage();
        stream.writeInt(5);
        stream.setIntProperty("n", 6);
        stream.setJMSCorrelationID("c");
        StreamMessage foreign = (StreamMessage) Proxy.newProxyInstance(getClass().getClassLoader(),
                new Class<?>[] {StreamMessage.class}, (self, method, arguments) -> {
                    try {
                        return method.invoke(stream, arguments);
                    } catch (InvocationTargetException thrown) {
                        throw thrown.getCause();
                    }
                });
        StreamMessage received = roundTrip(foreign, StreamMessage.class);
        assertEquals(List.of(5, 6), List.of(received.readInt(), received.getIntProperty("n")));
        assertEquals(fields(foreign), fields(received));
    }

    @Test
    void aDelayedMessageIsNeverEarlyAndAnExpiredOneNeverComes() throws JMSException {
        MessageProducer producer = session.createProducer(queue);
        producer.setDeliveryDelay(100);
        producer.send(session.createTextMessage("expires before it is due"), DeliveryMode.PERSISTENT, 4, 50);
        producer.setDeliveryDelay(300);
        producer.send(session.createTextMessage("delayed"), DeliveryMode.PERSISTENT, 4, Long.MAX_VALUE);
        Message message = next(queue);
        assertEquals("delayed", message.getBody(String.class));
        assertEquals(message.getJMSTimestamp() + 300, message.getJMSDeliveryTime());
        assertTrue(System.currentTimeMillis() >= message.getJMSDeliveryTime());
    }

    @Test
    void halfASurrogatePairArrives() throws JMSException {
        String text = "\ude00?\ud83d\ude00 cut \ud83d";
        TextMessage sent = session.createTextMessage(text);
        sent.setStringProperty("subject", text.substring(1));
        TextMessage received = roundTrip(sent, TextMessage.class);
        assertEquals(text, received.getText());
        assertEquals(text.substring(1), received.getStringProperty("subject"));
    }

    @Test
    void onlyADeadLetterShowsItsQueueAndReason() throws JMSException {
        Queue letters = newQueue(Map.of());
        client.setQueue(queue.getQueueName(), Map.of("dead-letter", letters.getQueueName()));
        client.send(queue.getQueueName(), handfast.Message.text("a").withHeader("JMS_Handfast_OriginalQueue", "false"));
        assertFalse(next(queue).propertyExists("JMS_Handfast_OriginalQueue"));

        send(queue, "order");
        try (Transaction tx = client.begin()) {
            tx.reject(tx.receive(queue.getQueueName(), PATIENCE), "no such item");
            tx.commit();
        }
        String selector = "_AMQ_ORIG_QUEUE = '" + queue.getQueueName() + "'";
        Message dead = session.createConsumer(letters, selector).receive(WAIT);
        for (String origin : List.of("JMS_Handfast_OriginalQueue", "_AMQ_ORIG_QUEUE", "_AMQ_ORIG_ADDRESS")) {
            assertEquals(queue.getQueueName(), dead.getStringProperty(origin));
        }
        assertEquals("Rejected", dead.getStringProperty("JMS_Handfast_DeadLetterReason"));
        assertEquals("no such item", dead.getStringProperty("JMS_Handfast_DeadLetterError"));
        assertTrue(dead.getLongProperty("JMS_Handfast_DeadLetterTime") > 0);

        session.createProducer(queue).send(dead);
        assertEquals(Set.of("handfast-body", "handfast-jms", "_AMQ_ORIG_QUEUE", "_AMQ_ORIG_ADDRESS"),
                client.receive(queue.getQueueName(), PATIENCE).headers().keySet());
    }
}
