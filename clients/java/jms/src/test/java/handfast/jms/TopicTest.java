package handfast.jms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.Subscription;
import jakarta.jms.Destination;
import jakarta.jms.IllegalStateException;
import jakarta.jms.InvalidDestinationException;
import jakarta.jms.InvalidDestinationRuntimeException;
import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.JMSRuntimeException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import jakarta.jms.Session;
import jakarta.jms.Topic;
import jakarta.jms.TopicSubscriber;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;

/** The four kinds of subscription. */
class TopicTest extends ServerFixture {
    private Topic newTopic() throws JMSException {
        return session.createTopic(newQueue(Map.of("topic", "true")).getQueueName());
    }

    private JMSContext context(String clientId) {
        JMSContext context = factory.createContext();
        context.setClientID(clientId);
        return context;
    }

    @Test
    void subscribersGetTheLaterMessagesThatTheySelect() throws JMSException {
        for (Topic topic : List.of(newTopic(), session.createTemporaryTopic())) {
            send(topic, "early");
            MessageConsumer all = session.createConsumer(topic);
            MessageConsumer some = session.createConsumer(topic, "region = 'emea' AND JMSType = 'price'");
            send(topic, "plain");
            Message sent = session.createTextMessage("selected");
            sent.setStringProperty("region", "emea");
            sent.setJMSType("price");
            session.createProducer(topic).send(sent);
            assertDelivery("plain", 1, all.receive(WAIT));
            assertDelivery("selected", 1, all.receive(WAIT));
            Message received = some.receive(WAIT);
            assertEquals(sent.getJMSMessageID(), received.getJMSMessageID());
            assertEquals(topic, received.getJMSDestination());
            all.close();
            some.close();
            assertEquals(List.of(), client.subscriptions(topic.getTopicName()));
        }
    }

    @Test
    void aTransactionCommitsAfterItsSubscriberIsClosed() throws JMSException {
        Topic topic = newTopic();
        Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
        MessageConsumer consumer = transacted.createConsumer(topic);
        send(topic, "a");
        transacted.createProducer(queue).send(consumer.receive(WAIT));
        consumer.close();
        transacted.commit();
        assertEquals(List.of("a"), texts(queue));
    }

    @Test
    void aDurableSubscriptionKeepsMessagesUntilItChangesOrEnds() throws JMSException {
        Topic topic = newTopic();
        assertThrows(IllegalStateException.class, () -> session.createDurableConsumer(topic, "s"));
        try (JMSContext context = context("shop")) {
            context.createDurableConsumer(topic, "s");
            assertThrows(JMSRuntimeException.class, () -> context.createDurableConsumer(topic, "s"));
            assertThrows(JMSRuntimeException.class, () -> context.unsubscribe("s"));
        }
        send(topic, "a", "b");
        try (JMSContext context = context("shop")) {
            assertThrows(JMSRuntimeException.class, () -> context.createSharedDurableConsumer(topic, "s"));
            try (JMSConsumer consumer = context.createDurableConsumer(topic, "s")) {
                assertDelivery("a", 1, consumer.receive(WAIT));
            }
            assertTrue(exists(topic.getTopicName() + ".shop.s"));
            Topic other = newTopic();
            try (JMSConsumer consumer = context.createDurableConsumer(other, "s")) {
                send(other, "c");
                assertDelivery("c", 1, consumer.receive(WAIT));
            }
            assertFalse(exists(topic.getTopicName() + ".shop.s"));
            context.unsubscribe("s");
            assertThrows(InvalidDestinationRuntimeException.class, () -> context.unsubscribe("s"));
        }
    }

    @Test
    void sharedSubscriptionsDivideTheMessagesAndOnlyTheDurableOneOutlivesItsConsumers() throws JMSException {
        Topic topic = newTopic();
        String name = "any, even \"odd\" name@" + "x".repeat(150);
        session.createSharedDurableConsumer(topic, name).close();
        try (JMSContext other = factory.createContext()) {
            MessageConsumer first = session.createSharedConsumer(topic, name);
            JMSConsumer second = other.createSharedConsumer(topic, name);
            assertThrows(JMSException.class, () -> session.createSharedConsumer(topic, name, "a = 'b'"));
            send(topic, "a", "b", "c");
            assertDelivery("a", 1, first.receive(WAIT));
            first.close();
            assertDelivery("b", 1, second.receive(WAIT));
        }
        assertEquals(1, client.subscriptions(topic.getTopicName()).size());
        try (MessageConsumer consumer = session.createSharedDurableConsumer(topic, name)) {
            assertDelivery("a", 1, consumer.receive(WAIT));
        }
        session.unsubscribe(name);
    }

    @Test
    void aQueueThatOnlyHasTheSettingsOfASubscriptionIsNotSubscribed() throws JMSException {
        Topic topic = newTopic();
        String name = topic.getTopicName();
        String own = name + "." + name;
        String imitation = "0" + name;
        session.createSharedDurableConsumer(topic, name).close();
        client.createQueue(imitation, client.queue(own).settings());
        session.createSharedDurableConsumer(topic, name).close();
        assertEquals(List.of(own), client.subscriptions(name).stream().map(Subscription::queue).toList());

        client.deleteQueue(own);
        send(session.createQueue(imitation), "planted");
        assertThrows(JMSException.class, () -> session.createSharedDurableConsumer(topic, name));
        assertEquals(List.of(), client.subscriptions(name));

        // An empty one may be left by a process that was killed before it had subscribed.
        client.purgeQueue(imitation);
        session.createSharedDurableConsumer(topic, name).close();
        assertFalse(exists(imitation));
        assertEquals(List.of(own), client.subscriptions(name).stream().map(Subscription::queue).toList());
    }

    @Test
    void sharedSubscriptionsHaveTheOrderOfTheirTopic() throws JMSException {
        Topic topic = newTopic();
        session.createSharedDurableConsumer(topic, "older").close();
        client.setQueue(topic.getTopicName(), Map.of("order", "key"));
        List<MessageConsumer> fast = List.of(session.createSharedDurableConsumer(topic, "older"),
                session.createSharedConsumer(topic, "newer"));
        try (JMSContext slow = factory.createContext(JMSContext.SESSION_TRANSACTED)) {
            for (String text : List.of("open", "close")) {
                slow.createProducer().setProperty("JMSXGroupID", "ann").send(topic, text);
            }
            slow.createProducer().send(topic, "other");
            slow.commit();
            assertDelivery("open", 1, slow.createSharedDurableConsumer(topic, "older").receive(WAIT));
            assertDelivery("open", 1, slow.createSharedConsumer(topic, "newer").receive(WAIT));
            for (MessageConsumer consumer : fast) {
                assertDelivery("other", 1, consumer.receive(WAIT));
            }
        }
    }

    @Test
    void aBacklogThatLacksTheOrderOfItsTopicHasOneConsumer() throws JMSException {
        Topic topic = newTopic();
        String name = topic.getTopicName();
        session.createSharedDurableConsumer(topic, name).close();
        send(topic, "a");
        await(() -> client.queue(name + "." + name).messages() == 1);
        client.setQueue(name, Map.of("order", "strict"));
        MessageConsumer first = session.createSharedDurableConsumer(topic, name);
        assertThrows(IllegalStateException.class, () -> session.createSharedDurableConsumer(topic, name));
        assertDelivery("a", 1, first.receive(WAIT));
        session.createSharedDurableConsumer(topic, name);
    }

    @Test
    void aTopicThatIsNamedAsAQueueDropsNoMessage() throws JMSException {
        Topic topic = newTopic();
        MessageProducer producer = session.createProducer(session.createQueue(topic.getTopicName()));
        assertThrows(InvalidDestinationException.class, () -> producer.send(session.createMessage()));
        MessageConsumer consumer = session.createConsumer(topic);
        producer.send(session.createTextMessage("a"));
        assertDelivery("a", 1, consumer.receive(WAIT));
    }

    @Test
    void noLocalLeavesOutTheConnectionOrItsClientId() throws JMSException {
        Topic topic = newTopic();
        MessageConsumer consumer = session.createConsumer(topic, "JMSPriority > 0", true);
        assertTrue(((TopicSubscriber) consumer).getNoLocal());
        try (JMSContext till = context("till")) {
            till.createDurableConsumer(topic, "s", null, true);
        }
        try (JMSContext till = context("till")) {
            send(topic, "plain");
            till.createProducer().send(topic, "till");
            client.send(topic.getTopicName(), handfast.Message.text("native"));
            assertDelivery("till", 1, consumer.receive(WAIT));
            try (JMSConsumer durable = till.createDurableConsumer(topic, "s", null, true)) {
                assertDelivery("plain", 1, durable.receive(WAIT));
                assertDelivery("native", 1, durable.receive(WAIT));
            }
            JMSConsumer changed = till.createDurableConsumer(topic, "s", null, false);
            till.createProducer().send(topic, "own");
            assertDelivery("own", 1, changed.receive(WAIT));
        }
    }

    @Test
    void aDelayedMessageGoesToTheSubscriptionsOfItsSend() throws JMSException {
        Topic topic = newTopic();
        MessageConsumer before = session.createConsumer(topic);
        session.createSharedDurableConsumer(topic, "ended").close();
        MessageProducer producer = session.createProducer(topic);
        producer.setDeliveryDelay(10 * WAIT);
        producer.send(session.createTextMessage("never"));
        producer.setDeliveryDelay(300);
        producer.send(session.createTextMessage("delayed"));
        MessageConsumer after = session.createConsumer(topic);
        Message message = before.receive(WAIT);
        assertDelivery("delayed", 1, message);
        assertTrue(System.currentTimeMillis() >= message.getJMSDeliveryTime());
        assertFalse(message.propertyExists("handfast-delay-copies"));
        send(topic, "later");
        assertDelivery("later", 1, after.receive(WAIT));

        String ended = topic.getTopicName() + ".ended";
        assertEquals(1, client.queue(ended).scheduled());
        session.unsubscribe("ended");
        before.close();
        after.close();
        assertFalse(exists(ended));
        assertEquals(List.of(), client.subscriptions(topic.getTopicName()));
        assertEquals(0, client.queue("dead-letter").messages());
    }

    @Test
    void aWrongTopicIsRefused() throws JMSException {
        Topic topic = newTopic();
        assertThrows(InvalidDestinationException.class, () -> session.createDurableConsumer(null, "s", null, true));
        for (Destination wrong : List.of(session.createTopic("missing"), session.createTopic(queue.getQueueName()),
                session.createQueue(topic.getTopicName()))) {
            assertThrows(InvalidDestinationException.class, () -> session.createConsumer(wrong));
        }
    }
}
