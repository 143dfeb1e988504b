package handfast.jms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.RejectException;
import handfast.RetryAfterException;
import jakarta.jms.CompletionListener;
import jakarta.jms.IllegalStateException;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import jakarta.jms.Queue;
import jakarta.jms.Session;
import jakarta.jms.TextMessage;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.Future;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/** Message listeners and completion listeners, and what stop and close wait for. */
class ListenerTest extends ServerFixture {
    private final BlockingQueue<Object> events = new LinkedBlockingQueue<>();

    private Object event() throws InterruptedException {
        return Objects.requireNonNull(events.poll(WAIT, TimeUnit.MILLISECONDS), "nothing has happened in time");
    }

    /** Records the exception of a call, or "returned". */
    private void attempt(Errors.Action action) {
        try {
            action.run();
            events.add("returned");
        } catch (JMSException error) {
            events.add(error.getClass());
        }
    }

    @ParameterizedTest
    @ValueSource(ints = {Session.AUTO_ACKNOWLEDGE, Session.CLIENT_ACKNOWLEDGE, Session.SESSION_TRANSACTED})
    void aListenerCanRejectOrAskForARetryAndGetsTheNextMessage(int mode) throws Exception {
        Queue dead = newQueue(Map.of());
        client.setQueue(queue.getQueueName(), Map.of("dead-letter", dead.getQueueName()));
        send(queue, "later", "bad", "good");
        connection.createSession(mode).createConsumer(queue).setMessageListener(message -> {
            switch (Errors.unchecked(() -> message.getBody(String.class))) {
                case "later" -> throw new RetryAfterException(Duration.ofHours(1));
                case "bad" -> throw new RejectException("unknown customer");
                default -> events.add("handled");
            }
        });
        assertEquals("handled", event());
        assertEquals("bad", next(dead).getBody(String.class));
        assertEquals(1, client.queue(queue.getQueueName()).scheduled());
    }

    @Test
    void anErrorInTheProviderIsReportedAndTheListenerGoesOn() throws Exception {
        Error error = new NoClassDefFoundError("missing");
        String name = queue.getQueueName();
        client.subscribe(newQueue(Map.of("topic", "true")).getQueueName(), name);
        SubscriptionCheck failing = new SubscriptionCheck(client, name, null, () -> {
            throw error;
        }, copy -> {});
        connection.setExceptionListener(reported -> events.add(reported.getCause()));
        // A second listener makes the waits short.
        session.createConsumer(newQueue(Map.of())).setMessageListener(events::add);
        new JmsConsumer((JmsSession) session, queue, null, false, new Source(name, () -> {}, failing, null))
                .setMessageListener(events::add);
        assertEquals(error, event());
        client.send(name, handfast.Message.text("a"));
        assertDelivery("a", 1, (Message) event());
    }

    @Test
    void aStoppedConnectionDeliversNothing() throws Exception {
        MessageConsumer consumer = session.createConsumer(queue);
        Future<Message> waiting = background(consumer::receive);
        await(() -> client.queue(queue.getQueueName()).waitingReceives() == 1);
        connection.stop();
        send(queue, "a");
        assertNull(connection.createSession().createConsumer(queue).receive(20));
        assertEquals(List.of("a"), texts(queue));
        connection.start();
        assertDelivery("a", 1, waiting.get());
    }

    @Test
    void closingEndsAReceiveAndKeepsTheTransaction() throws Exception {
        Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
        MessageConsumer consumer = transacted.createConsumer(queue);
        send(queue, "a");
        assertNotNull(consumer.receive(WAIT));
        Future<Message> waiting = background(consumer::receive);
        await(() -> client.queue(queue.getQueueName()).waitingReceives() == 1);
        consumer.close();
        assertNull(waiting.get());
        transacted.commit();
        assertEquals(0, count(queue));

        waiting = background(session.createConsumer(queue)::receive);
        await(() -> client.queue(queue.getQueueName()).waitingReceives() == 1);
        connection.close();
        assertNull(waiting.get());
    }

    @Test
    void aListenerThatThrowsOrRecoversGetsTheMessageAgainUntilItIsADeadLetter() throws Exception {
        Queue dead = newQueue(Map.of());
        Queue orders = newQueue(Map.of("max-abandoned", "3", "retry", "1ms", "dead-letter", dead.getQueueName()));
        send(orders, "bad");
        connection.createSession().createConsumer(orders).setMessageListener(message -> {
            events.add(message);
            if (((JmsMessage) message).getJMSRedelivered()) {
                throw new AssertionError("no such item");
            }
            Errors.runUnchecked(Dispatcher.current()::recover);
        });
        for (int delivery = 1; delivery <= 3; delivery++) {
            assertDelivery("bad", delivery, (Message) event());
        }
        assertTrue(client.receive(dead.getQueueName(), PATIENCE).deadLetter().error().contains("no such item"));
    }

    @Test
    void theListenersOfOneSessionShareItsTransaction() throws Exception {
        Queue other = newQueue(Map.of());
        Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
        transacted.createConsumer(queue).setMessageListener(events::add);
        await(() -> client.queue(queue.getQueueName()).waitingReceives() == 1);
        transacted.createConsumer(other).setMessageListener(events::add);
        send(other, "a");
        assertDelivery("a", 1, (Message) event());
        transacted.rollback();
        assertDelivery("a", 2, (Message) event());
        send(queue, "b");
        assertDelivery("b", 1, (Message) event());
        assertEquals(2, count(queue) + count(other));
        transacted.commit();
        assertEquals(0, count(queue) + count(other));
    }

    @Test
    void aListenerMayCloseOnlyItsConsumer() throws Exception {
        send(queue, "a", "b");
        Session own = connection.createSession();
        MessageConsumer consumer = own.createConsumer(queue);
        consumer.setMessageListener(message -> {
            attempt(connection::stop);
            attempt(connection::close);
            attempt(own::close);
            attempt(consumer::close);
        });
        Class<?> illegal = IllegalStateException.class;
        assertEquals(List.of(illegal, illegal, illegal, "returned"), List.of(event(), event(), event(), event()));
        own.close();
        assertEquals(List.of("b"), texts(queue));
    }

    @Test
    void closeWaitsForAListenerWhichCanStillSend() throws Exception {
        Queue replies = newQueue(Map.of());
        JmsSession own = (JmsSession) connection.createSession();
        own.createConsumer(queue).setMessageListener(message -> attempt(() -> {
            events.add("entered");
            await(own.turns()::isClosing);
            send(replies, "reply");
        }));
        send(queue, "a");
        assertEquals("entered", event());
        connection.close();
        assertEquals("returned", events.poll());
        assertEquals(List.of(0L, 1L), List.of(count(queue), count(replies)));
    }

    @Test
    void aRemovedListenerGetsNoMoreMessages() throws Exception {
        MessageConsumer consumer = session.createConsumer(queue);
        consumer.setMessageListener(events::add);
        assertThrows(IllegalStateException.class, consumer::receiveNoWait);
        await(() -> client.queue(queue.getQueueName()).waitingReceives() == 1);
        consumer.setMessageListener(null);
        send(queue, "a");
        assertDelivery("a", 1, consumer.receive(WAIT));
    }

    private CompletionListener completion(Errors.Action onCompletion) {
        return new CompletionListener() {
            @Override
            public void onCompletion(Message message) {
                attempt(onCompletion);
            }

            @Override
            public void onException(Message message, Exception error) {
                events.add("failed");
            }
        };
    }

    @Test
    void asynchronousSendsKeepTheirOrderAndFailOneByOne() throws JMSException {
        Queue small = newQueue(Map.of("max-body", "4"));
        MessageProducer producer = session.createProducer(small);
        List<String> stored = new ArrayList<>();
        List<Object> expected = new ArrayList<>();
        for (int i = 0; i < 300; i++) {
            TextMessage message = session.createTextMessage(i == 100 ? "too long" : "" + i);
            producer.send(message,
                    completion(() -> events.add(message.getText() + message.getJMSMessageID().substring(0, 3))));
            expected.addAll(i == 100 ? List.of("failed") : List.of(i + "ID:", "returned"));
            stored.add(message.getText());
        }
        producer.send(session.createTextMessage("last"));
        producer.close();
        assertEquals(expected, List.copyOf(events));
        stored.remove("too long");
        stored.add("last");
        assertEquals(stored, texts(small));
    }

    @Test
    void aCompletionListenerCannotEndItsSession() throws JMSException {
        Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
        MessageProducer producer = transacted.createProducer(queue);
        for (Errors.Action action : List.<Errors.Action>of(
                transacted::commit, transacted::rollback, transacted::close, producer::close, connection::close)) {
            producer.send(transacted.createMessage(), completion(action));
        }
        transacted.commit();
        assertEquals(Collections.nCopies(5, IllegalStateException.class), List.copyOf(events));
        assertEquals(5, count(queue));
    }
}
