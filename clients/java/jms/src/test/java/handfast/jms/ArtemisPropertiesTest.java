package handfast.jms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import jakarta.jms.DeliveryMode;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageFormatException;
import jakarta.jms.MessageProducer;
import jakarta.jms.Queue;
import jakarta.jms.Session;
import jakarta.jms.TransactionRolledBackException;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** The sends of a program that was written for ActiveMQ Artemis. */
class ArtemisPropertiesTest extends ServerFixture {
    private static final long HOUR = 3_600_000;

    private Message message(String text, String property, Object value) throws JMSException {
        Message message = session.createTextMessage(text);
        message.setObjectProperty(property, value);
        return message;
    }

    @Test
    void aScheduledMessageWaitsUnlessItsProducerHasADelay() throws JMSException {
        long now = System.currentTimeMillis();
        MessageProducer producer = session.createProducer(queue);
        Message later = message("later", "_AMQ_SCHED_DELIVERY", now + HOUR);
        producer.send(later);
        assertEquals(now + HOUR, later.getJMSDeliveryTime());
        producer.send(message("past", "_AMQ_SCHED_DELIVERY", Long.MIN_VALUE));
        producer.setDeliveryDelay(1);
        producer.send(message("delayed", "_AMQ_SCHED_DELIVERY", now + HOUR));
        assertDelivery("past", 1, next(queue));
        assertDelivery("delayed", 1, next(queue));
        assertEquals(1, client.queue(queue.getQueueName()).scheduled());
    }

    @Test
    void messagesWithOneDateKeepTheirOrder() throws JMSException {
        long due = System.currentTimeMillis() + 2_000;
        MessageProducer producer = session.createProducer(queue);
        int sent = 0;
        // A message that is sent after its date is not scheduled, and can pass the others.
        while (sent < 30 && System.currentTimeMillis() < due - 1_000) {
            producer.send(message("order " + sent++, "_AMQ_SCHED_DELIVERY", due));
        }
        for (int number = 0; number < sent; number++) {
            assertDelivery("order " + number, 1, next(queue));
        }
    }

    @Test
    void aDateThatIsNoNumberIsRefused() {
        assertThrows(MessageFormatException.class,
                () -> session.createProducer(queue).send(message("lamp", "_AMQ_SCHED_DELIVERY", "tomorrow")));
    }

    @Test
    void eachDestinationTakesADuplicateIdOnce() throws JMSException {
        Queue other = newQueue(Map.of());
        for (String text : List.of("first", "second")) {
            for (Queue to : List.of(queue, other)) {
                session.createProducer(to).send(message(text, "_AMQ_DUPL_ID", "order-17"));
            }
        }
        assertEquals(List.of(List.of("first"), List.of("first")), List.of(texts(queue), texts(other)));
    }

    @Test
    void aDuplicateRollsBackAllSendsOfItsTransaction() throws JMSException {
        Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
        MessageProducer producer = transacted.createProducer(queue);
        Errors.Action order = () -> {
            producer.send(message("head", "_AMQ_DUPL_ID", "order-17"));
            producer.send(transacted.createTextMessage("item"));
        };
        order.run();
        transacted.rollback();
        order.run();
        transacted.commit();
        order.run();
        assertThrows(TransactionRolledBackException.class, transacted::commit);
        assertEquals(List.of("head", "item"), texts(queue));
    }

    @Test
    void aTransactionThatADuplicateHasOnlyJoinedGoesOn() throws JMSException {
        session.createProducer(queue).send(message("first", "_AMQ_DUPL_ID", "order-17"));
        Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
        SessionTransaction.of(transacted.createConsumer(queue).receive(WAIT)).bindThread();
        try {
            session.createProducer(queue).send(message("second", "_AMQ_DUPL_ID", "order-17"));
            session.createProducer(queue).send(message("next", "_AMQ_DUPL_ID", "order-18"));
        } finally {
            SessionTransaction.unbindThread();
        }
        transacted.commit();
        assertEquals(List.of("next"), texts(queue));
    }

    @Test
    void aFactoryKeepsItsExpiredMessagesFromTheDeadLetterQueue() throws JMSException {
        Queue letters = newQueue(Map.of());
        client.setQueue(queue.getQueueName(), Map.of("dead-letter", letters.getQueueName()));
        for (boolean drops : List.of(true, false)) {
            factory.setDropExpired(drops);
            try (JMSContext context = factory.createContext()) {
                context.createProducer().setTimeToLive(1).send(queue, drops ? "dropped" : "kept");
            }
        }
        await(() -> count(queue) == 0);
        assertEquals(List.of("kept"), texts(letters));
    }

    @Test
    void aHigherPriorityPassesAnotherGroup() throws JMSException {
        Queue grouped = newQueue(Map.of("order", "key"));
        for (int priority : List.of(1, 9)) {
            session.createProducer(grouped).send(
                    message("at " + priority, "JMSXGroupID", "g" + priority), DeliveryMode.PERSISTENT, priority, 0);
        }
        assertDelivery("at 9", 1, next(grouped));
    }
}
