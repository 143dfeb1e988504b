package handfast.jms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import handfast.SendOptions;
import jakarta.jms.DeliveryMode;
import jakarta.jms.IllegalStateException;
import jakarta.jms.InvalidDestinationException;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageFormatException;
import jakarta.jms.MessageProducer;
import jakarta.jms.Queue;
import jakarta.jms.QueueBrowser;
import jakarta.jms.QueueConnection;
import jakarta.jms.QueueSession;
import jakarta.jms.ResourceAllocationException;
import jakarta.jms.Session;
import jakarta.jms.TopicConnection;
import jakarta.jms.TopicSession;
import jakarta.jms.TransactionRolledBackException;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

/** Transactions, acknowledgment, browsing, selectors and refusals in the classic API. */
class SessionTest extends ServerFixture {
    @Test
    void aDestinationCanBeAPathNameOrAList() throws JMSException {
        Queue audit = newQueue(Map.of());
        Queue path = session.createQueue(".\\private$\\" + queue.getQueueName());
        Queue both = session.createQueue(path.getQueueName() + "," + audit.getQueueName());
        Message order = session.createTextMessage("order");
        order.setJMSReplyTo(path);
        session.createProducer(both).send(order);
        assertEquals(List.of("order"), texts(path));
        for (Queue each : List.of(path, audit)) {
            Message copy = next(each);
            assertEquals(order.getJMSMessageID(), copy.getJMSMessageID());
            assertEquals(queue, copy.getJMSReplyTo());
        }
        assertThrows(InvalidDestinationException.class, () -> session.createConsumer(both));
        assertThrows(InvalidDestinationException.class, () -> session.createProducer(session.createQueue("a;b;c")));
    }

    @Test
    void aTransactionIsAllOrNothing() throws JMSException {
        Queue shipments = newQueue(Map.of());
        send(queue, "order");
        Session transacted = connection.createSession(true, 0);
        MessageConsumer orders = transacted.createConsumer(queue);
        MessageProducer producer = transacted.createProducer(shipments);
        assertDelivery("order", 1, orders.receive(WAIT));
        producer.send(transacted.createTextMessage("lost"));
        transacted.rollback();

        assertDelivery("order", 2, orders.receive(WAIT));
        producer.send(transacted.createTextMessage("a"));
        producer.send(transacted.createTextMessage("b"), DeliveryMode.PERSISTENT, 4, 1_000_000);
        producer.send(transacted.createTextMessage("c"));
        assertEquals(List.of(), texts(shipments));
        transacted.commit();
        assertEquals(List.of("a", "b", "c"), texts(shipments));
        assertEquals(0, count(queue));
    }

    @Test
    void messagesAreBackInOrderWhenARollbackReturns() throws JMSException {
        Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
        MessageConsumer consumer = transacted.createConsumer(queue);
        List<String> texts = IntStream.range(0, 5).mapToObj(Integer::toString).toList();
        send(queue, texts.toArray(String[]::new));
        for (String text : texts) {
            assertDelivery(text, 1, consumer.receiveNoWait());
            transacted.rollback();
            assertDelivery(text, 2, consumer.receiveNoWait());
            transacted.commit();
        }
    }

    @Test
    void aRefusedSendRollsTheWholeTransactionBack() throws JMSException {
        Queue small = newQueue(Map.of("max-body", "4"));
        send(queue, "order");
        Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
        assertNotNull(transacted.createConsumer(queue).receive(WAIT));
        transacted.createProducer(small).send(transacted.createTextMessage("too long"));
        assertThrows(TransactionRolledBackException.class, transacted::commit);
        assertEquals(1, count(queue));
    }

    @Test
    void aTransactionGoesOnAfterASendThatIsTooLarge() throws JMSException {
        Queue replies = newQueue(Map.of("max-body", "400000"));
        send(queue, "order");
        Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
        assertNotNull(transacted.createConsumer(queue).receive(WAIT));
        MessageProducer producer = transacted.createProducer(replies);
        List<String> accepted = List.of("before", "x".repeat(300_000), "after");
        for (String text : accepted) {
            producer.send(transacted.createTextMessage(text));
            // The limits of the queue and of the server.
            Message large = transacted.createTextMessage("x".repeat("before".equals(text) ? 500_000 : 4_200_000));
            assertThrows(JMSException.class, () -> producer.send(large));
        }
        transacted.commit();
        assertEquals(accepted, texts(replies));
        assertEquals(0, count(queue));
    }

    @Test
    void aRedeliveryIsMarkedAlsoIfItCountsNothing() throws JMSException {
        Queue full = newQueue(Map.of("quota-messages", "1"));
        send(full, "old");
        send(queue, "order");
        Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
        MessageConsumer consumer = transacted.createConsumer(queue);
        for (int count = 1; count <= 3; count++) {
            assertDelivery("order", count, consumer.receive(WAIT));
            transacted.createProducer(full).send(transacted.createTextMessage("new"));
            assertThrows(TransactionRolledBackException.class, transacted::commit);
        }
    }

    @Test
    void noMessagePassesOneThatWaitsForItsRetry() throws JMSException {
        Queue orders = newQueue(Map.of("retry", "200ms"));
        send(orders, "open", "pay");
        Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
        MessageConsumer consumer = transacted.createConsumer(orders);
        for (int count = 1; count <= 3; count++) {
            assertDelivery("open", count, consumer.receive(WAIT));
            transacted.rollback();
        }
    }

    @Test
    void clientAcknowledgeCoversReceivesButNotSends() throws JMSException {
        Session acknowledging = connection.createSession(Session.CLIENT_ACKNOWLEDGE);
        for (String text : List.of("a", "b", "c")) {
            acknowledging.createProducer(queue).send(acknowledging.createTextMessage(text));
        }
        MessageConsumer consumer = acknowledging.createConsumer(queue);
        assertDelivery("a", 1, consumer.receive(WAIT));
        acknowledging.recover();
        Message first = consumer.receive(WAIT);
        assertDelivery("a", 2, first);
        assertDelivery("b", 1, consumer.receive(WAIT));
        first.acknowledge();
        Message last = consumer.receive(WAIT);
        acknowledging.close();
        assertThrows(IllegalStateException.class, last::acknowledge);
        assertDelivery("c", 2, next(queue));
        assertEquals(0, count(queue));
    }

    @Test
    void aBrowserShowsAllPagesInOrderAndTakesNothing() throws JMSException {
        List<String> sent = IntStream.range(0, 150).mapToObj(Integer::toString).toList();
        client.send(queue.getQueueName(), sent.stream().map(handfast.Message::text).toList(), SendOptions.DEFAULT);
        session.createProducer(queue).send(session.createTextMessage("urgent"), DeliveryMode.PERSISTENT, 9, 0);
        assertEquals(Stream.concat(Stream.of("urgent"), sent.stream()).toList(), texts(queue));
        assertFalse(session.createBrowser(queue, "JMSCorrelationID = 'x'").getEnumeration().hasMoreElements());
        assertDelivery("urgent", 1, next(queue));
    }

    @Test
    void aCorrelationSelectorReceivesByKey() throws JMSException {
        Queue replies = newQueue(Map.of("order", "correlation"));
        String longId = "y".repeat(100);
        for (String id : List.of("x", longId + "1", longId + "2")) {
            Message reply = session.createTextMessage(id);
            reply.setJMSCorrelationID(id);
            session.createProducer(replies).send(reply);
        }
        MessageConsumer consumer = session.createConsumer(replies, "JMSCorrelationID = '" + longId + "2'");
        assertDelivery(longId + "2", 1, consumer.receive(WAIT));
        assertNull(consumer.receiveNoWait());
        assertDelivery("x", 1, session.createConsumer(replies, "color IS NULL").receive(WAIT));
    }

    @Test
    void badDestinationsAreRefused() throws JMSException {
        Message message = session.createMessage();
        MessageProducer anonymous = session.createProducer(null);
        for (Queue bad : Arrays.asList(session.createQueue("missing"), session.createQueue("a;"), null)) {
            assertThrows(InvalidDestinationException.class, () -> session.createConsumer(bad));
            assertThrows(InvalidDestinationException.class, () -> session.createBrowser(bad));
            assertThrows(InvalidDestinationException.class, () -> anonymous.send(bad, message));
        }
        assertThrows(InvalidDestinationException.class, () -> session.createProducer(session.createQueue("missing")));
        MessageProducer full = session.createProducer(newQueue(Map.of("quota-messages", "1")));
        full.send(message);
        assertThrows(ResourceAllocationException.class, () -> full.send(message));
    }

    @Test
    void wrongCallsGetTheExceptionsOfTheSpecification() throws JMSException {
        Message message = session.createMessage();
        MessageProducer producer = session.createProducer(queue);
        assertThrows(UnsupportedOperationException.class, () -> session.createProducer(null).send(message));
        assertThrows(UnsupportedOperationException.class, () -> producer.send(queue, message));
        assertThrows(MessageFormatException.class, () -> producer.send(null));
        assertThrows(IllegalArgumentException.class, () -> producer.send(message, null));
        assertThrows(JMSException.class, () -> producer.setPriority(10));
        assertThrows(JMSException.class, () -> producer.send(message, 3, 4, 0));
        assertThrows(JMSException.class, () -> connection.createSession(9));
        assertThrows(JMSException.class, () -> connection.createConnectionConsumer(queue, null, null, 1));
        QueueSession queues = ((QueueConnection) connection).createQueueSession(true, 0);
        TopicSession topics = ((TopicConnection) connection).createTopicSession(true, 0);
        assertIllegal(session::commit, session::rollback, queues::recover, queues::createTemporaryTopic,
                () -> queues.createTopic("t"), () -> queues.unsubscribe("s"), () -> topics.createBrowser(queue),
                topics::createTemporaryQueue, () -> connection.setClientID("late"));

        MessageConsumer consumer = session.createConsumer(queue);
        QueueBrowser browser = session.createBrowser(queue);
        connection.close();
        connection.close();
        session.close();
        consumer.close();
        producer.close();
        assertIllegal(connection::start, connection::getMetaData, connection::createSession, session::createMessage,
                session::getTransacted, consumer::receiveNoWait, producer::getPriority, () -> producer.send(message),
                browser::getEnumeration);
    }

    private static void assertIllegal(Executable... calls) {
        for (int i = 0; i < calls.length; i++) {
            assertThrows(IllegalStateException.class, calls[i], "call " + i);
        }
    }
}
