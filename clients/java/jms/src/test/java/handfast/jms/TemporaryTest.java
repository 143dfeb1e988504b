package handfast.jms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.jms.Connection;
import jakarta.jms.IllegalStateRuntimeException;
import jakarta.jms.InvalidClientIDException;
import jakarta.jms.InvalidDestinationException;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.Queue;
import jakarta.jms.QueueConnection;
import jakarta.jms.QueueRequestor;
import jakarta.jms.QueueSession;
import jakarta.jms.Session;
import jakarta.jms.TemporaryQueue;
import java.util.List;
import org.junit.jupiter.api.Test;

/** Temporary destinations, request and reply, and client IDs. */
class TemporaryTest extends ServerFixture {
    private void answerRequests(Connection responder) throws JMSException {
        Session own = responder.createSession();
        own.createConsumer(queue).setMessageListener(request -> Errors.runUnchecked(() -> {
            Message reply = own.createTextMessage(request.getBody(String.class) + "!");
            reply.setJMSCorrelationID(request.getJMSMessageID());
            own.createProducer(request.getJMSReplyTo()).send(reply);
        }));
        responder.start();
    }

    @Test
    void requestsGetTheirReplies() throws JMSException {
        try (Connection responder = factory.createConnection()) {
            answerRequests(responder);
            QueueSession own = ((QueueConnection) connection).createQueueSession(false, Session.AUTO_ACKNOWLEDGE);
            QueueRequestor requestor = new QueueRequestor(own, queue);
            assertDelivery("a!", 1, requestor.request(own.createTextMessage("a")));
            requestor.close();

            assertEquals("b!", client.request(queue.getQueueName(), handfast.Message.text("b"), PATIENCE).text());

            Queue replies = session.createTemporaryQueue();
            Message request = null;
            for (String text : List.of("c", "d")) {
                request = session.createTextMessage(text);
                request.setJMSReplyTo(replies);
                session.createProducer(queue).send(request);
            }
            String selector = "JMSCorrelationID = '" + request.getJMSMessageID() + "'";
            assertDelivery("d!", 1, session.createConsumer(replies, selector).receive(WAIT));
        }
    }

    @Test
    void aTemporaryQueueBelongsToItsConnection() throws JMSException {
        TemporaryQueue deleted = session.createTemporaryQueue();
        String left = session.createTemporaryQueue().getQueueName();
        try (Connection other = factory.createConnection()) {
            assertThrows(InvalidDestinationException.class, () -> other.createSession().createConsumer(deleted));
        }
        MessageConsumer consumer = session.createConsumer(deleted);
        assertThrows(JMSException.class, deleted::delete);
        consumer.close();
        deleted.delete();
        assertThrows(InvalidDestinationException.class, () -> send(deleted, "a"));
        connection.close();
        assertFalse(exists(left));
    }

    @Test
    void aTransactionCommitsAfterItsTemporaryQueueIsDeleted() throws JMSException {
        TemporaryQueue temporary = session.createTemporaryQueue();
        Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
        send(temporary, "a");
        try (MessageConsumer consumer = transacted.createConsumer(temporary)) {
            transacted.createProducer(queue).send(consumer.receive(WAIT));
        }
        temporary.delete();
        transacted.commit();
        assertEquals(List.of("a"), texts(queue));
        await(() -> !exists(temporary.getQueueName()));
    }

    @Test
    void aLockedQueueDelaysNoOtherDeletion() throws JMSException {
        Session first = connection.createSession(Session.SESSION_TRANSACTED);
        Session second = connection.createSession(Session.SESSION_TRANSACTED);
        String locked = deleteWhileLocked(first);
        String released = deleteWhileLocked(second);
        second.commit();
        await(() -> !exists(released));
        assertTrue(exists(locked));
        first.commit();
        await(() -> !exists(locked));
    }

    private String deleteWhileLocked(Session transacted) throws JMSException {
        TemporaryQueue temporary = session.createTemporaryQueue();
        send(temporary, "a");
        try (MessageConsumer consumer = transacted.createConsumer(temporary)) {
            assertDelivery("a", 1, consumer.receive(WAIT));
        }
        temporary.delete();
        return temporary.getQueueName();
    }

    @Test
    void aClientIdHasOneConnectionAtATime() throws JMSException {
        try (Connection second = factory.createConnection()) {
            try (JMSContext first = factory.createContext()) {
                first.setClientID("till-1");
                assertThrows(IllegalStateRuntimeException.class, () -> first.setClientID("till-2"));
                assertThrows(InvalidClientIDException.class, () -> second.setClientID("till-1"));
            }
            second.setClientID("till-1");
            assertEquals("till-1", second.getClientID());
        }
    }
}
