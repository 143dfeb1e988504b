package handfast.jms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.PeekOptions;
import handfast.Received;
import handfast.Subscription;
import jakarta.jms.IllegalStateException;
import jakarta.jms.InvalidSelectorException;
import jakarta.jms.JMSException;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import jakarta.jms.Session;
import jakarta.jms.Topic;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;

/** What becomes of a durable subscription's messages when its selector or topic changes. */
class SubscriptionChangeTest extends ServerFixture {
    private static final String ALL = "JMSPriority >= 0";
    private static final String ALSO_ALL = "JMSPriority < 10";

    private Topic topic;
    private String name;
    private String own;

    @BeforeEach
    void createTopic() throws JMSException {
        name = newQueue(Map.of("topic", "true")).getQueueName();
        topic = session.createTopic(name);
        own = name + "." + name;
        client.purgeQueue("dead-letter");
    }

    private void open(String selector) throws JMSException {
        session.createSharedDurableConsumer(topic, name, selector).close();
    }

    private List<String> bodies(String of) {
        return client.peek(of, PeekOptions.first(1000)).stream().map(Received::text).sorted().toList();
    }

    private void sendBacklog() throws JMSException {
        send(topic, "due");
        MessageProducer producer = session.createProducer(topic);
        producer.setDeliveryDelay(10 * WAIT);
        producer.send(session.createTextMessage("later"));
        await(() -> client.queue(own).scheduled() == 1);
    }

    private void assertBacklogIsDead() throws JMSException {
        await(() -> client.queue("dead-letter").messages() >= 2);
        assertEquals(List.of("due", "later"), bodies("dead-letter"));
        client.purgeQueue("dead-letter");
    }

    @Test
    void aChangeDeadLettersTheBacklog() throws JMSException {
        open(null);
        for (String selector : new String[] {ALL, ALSO_ALL, null}) {
            sendBacklog();
            open(selector);
            assertEquals(0, client.queue(own).messages() + client.queue(own).scheduled());
            assertBacklogIsDead();
            assertEquals(List.of(1), client.subscriptions(name).stream().map(each -> each.filters().size()).toList());
        }
        sendBacklog();
        topic = session.createTopic(newQueue(Map.of("topic", "true")).getQueueName());
        open(null);
        assertBacklogIsDead();
    }

    /** Returns the texts that were published during the changes, which must all be in {@link #kept}. */
    private List<String> publishDuring(String... selectors) throws Exception {
        AtomicBoolean isOver = new AtomicBoolean();
        Future<List<String>> publisher = background(() -> {
            List<String> sent = new ArrayList<>();
            while (!isOver.get() && sent.size() < 300) {
                sent.add(Integer.toString(sent.size()));
                client.send(name, handfast.Message.text(sent.get(sent.size() - 1)));
                Thread.sleep(2);
            }
            return sent;
        });
        for (String selector : selectors) {
            open(selector);
        }
        isOver.set(true);
        List<String> sent = publisher.get().stream().sorted().toList();
        await(() -> client.queue(name).messages() == 0);
        return sent;
    }

    private List<String> kept() {
        List<String> kept = new ArrayList<>(bodies(own));
        kept.addAll(bodies("dead-letter"));
        return kept.stream().sorted().toList();
    }

    @Test
    void aPublicationDuringAChangeIsKeptOnce() throws Exception {
        open(ALL);
        assertEquals(publishDuring(ALSO_ALL, ALL, ALSO_ALL, ALL, null), kept());
    }

    @Test
    void aPublicationIsKeptOnceWhileTheFirstFilterIsAdded() throws Exception {
        open(null);
        assertEquals(publishDuring(ALL, null, ALL, null, ALL), kept());
        assertEquals(List.of(own), client.subscriptions(name).stream().map(Subscription::queue).toList());
    }

    @Test
    void aChangeTakesOverWhatWaitsInTheTopic() throws JMSException {
        open("n = 1");
        client.setQueue(name, Map.of("closed", "receives"));
        send(topic, "waiting");
        open(ALL);
        client.setQueue(name, Map.of("closed", "none"));
        await(() -> client.queue(name).messages() == 0);
        assertEquals(List.of("waiting"), bodies(own));
    }

    @Test
    void aRefusedSelectorLeavesTheSubscription() throws JMSException {
        open(ALL);
        sendBacklog();
        assertThrows(InvalidSelectorException.class, () -> open("n = = 1"));
        open(ALL);
        assertEquals(List.of("due"), bodies(own));
    }

    @Test
    void theNextConsumerFinishesAChangeThatWasKilledBeforeItsPurge() throws JMSException {
        open(ALL);
        sendBacklog();
        client.setQueue(own, Map.of("label", "shared changing"));
        client.resubscribe(name, own, "selector~=" + ALSO_ALL);
        open(ALSO_ALL);
        assertBacklogIsDead();
    }

    @Test
    void theNextConsumerFinishesAnInterruptedChange() throws JMSException {
        open(ALL);
        String type = client.queue(own).settings().get("type");
        client.createQueue("standby", Map.of("type", type.replace("subscription", "standby")));
        client.send("standby", handfast.Message.text("gap"));
        client.setQueue(own, Map.of("label", "shared changing"));
        client.subscribe(name, own, "selector~=" + ALSO_ALL);
        open(ALL);
        assertEquals(1, client.subscriptions(name).get(0).filters().size());
        assertFalse(exists("standby"));
        assertEquals(List.of("gap"), bodies("dead-letter"));
    }

    @Test
    void theNextConsumerFinishesAnInterruptedChangeOfTheTopic() throws JMSException {
        Topic old = topic;
        for (boolean isSubscribed : new boolean[] {false, true}) {
            String next = newQueue(Map.of("topic", "true")).getQueueName();
            String made = next + "." + name;
            session.createSharedDurableConsumer(session.createTopic(next), name).close();
            Map<String, String> marks = client.queue(made).settings();
            session.createSharedDurableConsumer(old, name).close();
            sendBacklog();
            client.createQueue(made, Map.of("type", marks.get("type"), "label", marks.get("label")));
            if (isSubscribed) {
                client.subscribe(next, made);
            }
            try (MessageConsumer consumer = session.createSharedDurableConsumer(session.createTopic(next), name)) {
                client.send(next, handfast.Message.text("new"));
                assertEquals("new", consumer.receive(WAIT).getBody(String.class));
            }
            assertFalse(exists(own));
            assertBacklogIsDead();
        }
    }

    @Test
    void aChangeBacksOutForAConsumerThatHasOpenedMeanwhile() throws JMSException {
        open(ALL);
        sendBacklog();
        Map<String, String> marks = client.queue(own).settings();
        Claim claim = Claim.make(client, marks.get("type").replace("subscription", "consumer"));
        SubscriptionChange change = new SubscriptionChange(client, new Subscriber(client));
        SubscriptionChange.Labels labels = new SubscriptionChange.Labels(marks.get("label"), "shared changing", "new");
        try (MessageConsumer consumer = session.createSharedDurableConsumer(topic, name, ALL)) {
            assertThrows(IllegalStateException.class,
                    () -> change.inPlace(claim, name, own, new Filter(ALSO_ALL, null), labels));
            assertThrows(IllegalStateException.class, () -> change.ending(claim, own, labels, () -> {
                change.delete(own);
                return own;
            }));
            assertEquals(marks, client.queue(own).settings());
            assertEquals(List.of(List.of("selector~=" + ALL)), client.subscriptions(name).get(0).filters());
            assertDelivery("due", 1, consumer.receive(WAIT));
        } finally {
            claim.release();
        }
    }

    @Test
    void noCopyOfTheOldFilterOutlastsAChange() throws Exception {
        AtomicBoolean isOver = new AtomicBoolean();
        Future<Object> publisher = background(() -> {
            while (!isOver.get()) {
                client.send(name, handfast.Message.text("old").withHeader("v", "old"));
            }
            return null;
        });
        try {
            int changes = System.getenv("HANDFAST_NIGHTLY") == null ? 10 : 25;
            for (int i = 0; i < changes; i++) {
                open("v = 'old'");
                open("v = 'new'");
                assertEquals(List.of(), bodies(own));
            }
        } finally {
            isOver.set(true);
            publisher.get();
        }
    }

    @Test
    void anEmptyQueueKeepsItsSettingsAtARecreatedTopic() throws JMSException {
        open(ALL);
        client.setQueue(own, Map.of("max-attempts", "7", "dead-letter", newQueue(Map.of()).getQueueName()));
        Map<String, String> settings = client.queue(own).settings();
        client.deleteQueue(name);
        client.createTopic(name);
        open(ALL);
        assertEquals(settings, client.queue(own).settings());

        // This process has never opened the queue that follows, so another user may have chosen its settings.
        client.deleteQueue(own);
        client.createQueue(own, settings);
        open(ALL);
        assertEquals("7", client.queue(own).settings().get("max-attempts"));
        assertFalse(settings.get("dead-letter").equals(client.queue(own).settings().get("dead-letter")));
        assertEquals(1, client.subscriptions(own).size());
    }

    @Test
    void aReplacedQueueKeepsItsOrder() throws JMSException {
        open(null);
        client.setQueue(own, Map.of("order", "key"));
        open(ALL);
        assertEquals("key", client.queue(own).settings().get("order"));
    }

    @Test
    void aChangeIsRefusedWhileAMessageIsUncommitted() throws JMSException {
        Session transacted = connection.createSession(Session.SESSION_TRANSACTED);
        try (MessageConsumer consumer = transacted.createSharedDurableConsumer(topic, name, ALL)) {
            send(topic, "a");
            assertDelivery("a", 1, consumer.receive(WAIT));
        }
        assertThrows(IllegalStateException.class, () -> open(ALSO_ALL));
        transacted.commit();
        open(ALSO_ALL);
    }

    @Test
    void aKnownQueueResumesAtARecreatedTopicWithItsBacklog() throws JMSException {
        open(ALL);
        sendBacklog();
        client.deleteQueue(name);
        client.createTopic(name);
        MessageConsumer consumer = session.createSharedDurableConsumer(topic, name, ALL);
        assertTrue(assertThrows(JMSException.class, consumer::receiveNoWait).getMessage().contains("missed"));
        assertDelivery("due", 1, consumer.receive(WAIT));
        send(topic, "new");
        assertDelivery("new", 1, consumer.receive(WAIT));
        assertEquals(1, client.queue(own).scheduled());
        assertEquals(List.of(List.of("selector~=" + ALL)), client.subscriptions(name).get(0).filters());
    }

    @Test
    void theRemedyForARecreatedTopicKeepsTheBacklogAndTheFilter() throws Exception {
        String selector = "JMSPriority > 0";
        open(selector);
        // This process has never opened the queue that follows.
        Map<String, String> marks = client.queue(own).settings();
        client.deleteQueue(own);
        client.createQueue(own, marks);
        client.subscribe(name, own);
        sendBacklog();
        client.deleteQueue(name);
        client.createTopic(name);
        String error = assertThrows(JMSException.class, () -> open(selector)).getMessage();
        assertTrue(error.contains("`handfast queue delete " + own + "`"), error);
        assertTrue(error.contains("`handfast dead-letter return --all --queue " + own + "`"), error);

        run("queue", "delete", own);
        open(selector);
        run("dead-letter", "return", "--all", "--queue", own);
        assertEquals(List.of(List.of("selector~=" + selector)), client.subscriptions(name).get(0).filters());
        assertEquals(List.of("due"), bodies(own));
        assertEquals(1, client.queue(own).scheduled());
    }
}
