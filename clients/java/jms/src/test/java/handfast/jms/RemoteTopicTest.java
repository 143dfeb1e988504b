package handfast.jms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.Child;
import handfast.TestServer;
import jakarta.jms.InvalidDestinationRuntimeException;
import jakarta.jms.InvalidSelectorRuntimeException;
import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSRuntimeException;
import jakarta.jms.Topic;
import java.nio.file.Path;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.api.io.TempDir;

/** Subscriptions to the topic of a remote, whose version a client cannot know. */
@Timeout(180)
class RemoteTopicTest {
    private TestServer hq;
    private TestServer server;
    private JMSContext context;

    @BeforeEach
    void start(@TempDir Path directory) throws Exception {
        hq = new TestServer(directory);
        server = new TestServer(directory);
        hq.client().createTopic("prices");
        server.run("remote", "add", "hq", hq.url());
        context = new HandfastConnectionFactory(server.url()).createContext();
    }

    @AfterEach
    void stop() {
        context.close();
        server.close();
        hq.close();
    }

    @Test
    void aFilterThatAnOlderRemoteWouldRejectIsRefusedAndChangesNothing() throws Exception {
        context.setClientID("shop");
        Topic prices = context.createTopic("prices@hq");
        String texts = "region = 'emea'";
        context.createDurableConsumer(prices, "s", texts, false).close();
        ServerFixture.await(() -> !hq.client().subscriptions("prices").isEmpty());
        hq.client().send("prices", handfast.Message.text("kept").withHeader("region", "emea"));
        ServerFixture.await(() -> server.client().queue("prices_hq.shop.s." + hash()).messages() == 1);

        for (String name : new String[] {"s", "new"}) {
            assertThrows(InvalidSelectorRuntimeException.class,
                    () -> context.createDurableConsumer(prices, name, "region IN ('emea', 'apac')", false));
            assertThrows(JMSRuntimeException.class, () -> context.createDurableConsumer(prices, name, texts, true));
        }
        assertThrows(JMSRuntimeException.class,
                () -> context.createDurableConsumer(context.createTopic("prices@unknown"), "s", texts, false));
        try (JMSConsumer consumer = context.createDurableConsumer(prices, "s", texts, false)) {
            assertEquals("kept", consumer.receiveBody(String.class, ServerFixture.WAIT));
        }
        context.createDurableConsumer(prices, "s", "region = 'apac'", false);
        assertEquals(1, server.client().subscriptions("prices@hq").size());
    }

    private void publish(String text, String region) {
        hq.client().send("prices", handfast.Message.text(text).withHeader("region", region));
    }

    @Test
    @EnabledIfEnvironmentVariable(named = "HANDFAST_NIGHTLY", matches = ".+")
    void aFirstSubscriptionNeedsTheAnswerOfTheRemote() throws Exception {
        Topic prices = context.createTopic("prices@hq");
        context.createSharedDurableConsumer(prices, "reached");
        assertEquals(1, hq.client().subscriptions("prices").size());

        server.run("remote", "pause", "hq");
        assertThrows(JMSRuntimeException.class, () -> context.createSharedDurableConsumer(prices, "unreached"));
        assertEquals(1, server.client().subscriptions("prices@hq").size());
        server.run("remote", "resume", "hq");
        context.createSharedDurableConsumer(prices, "unreached");
        ServerFixture.await(() -> hq.client().subscriptions("prices").size() == 2);
    }

    @Test
    void aChangeHasReachedTheRemoteWhenItReturnsOrIsRefused() throws Exception {
        context.setClientID("shop");
        Topic prices = context.createTopic("prices@hq");
        String own = "prices_hq.shop.s." + hash();
        context.createDurableConsumer(prices, "s").close();
        ServerFixture.await(() -> !hq.client().subscriptions("prices").isEmpty());
        hq.client().setQueue("prices", Map.of("closed", "receives"));
        publish("waiting", "emea");
        context.createDurableConsumer(prices, "s", "region = 'emea'", false).close();
        assertEquals(List.of(List.of("region=emea")), hq.client().subscriptions("prices").get(0).filters());
        hq.client().setQueue("prices", Map.of("closed", "none"));
        assertTrue(Child.within(10_000, () -> server.client().queue(own).messages() == 1));

        hq.client().deleteQueue("prices");
        assertThrows(InvalidDestinationRuntimeException.class,
                () -> context.createDurableConsumer(prices, "s", "region = 'apac'", false));
        assertEquals(List.of(List.of("region=emea")), server.client().subscriptions(own).get(0).filters());
        JMSConsumer consumer = context.createDurableConsumer(prices, "s", "region = 'emea'", false);
        assertEquals("waiting", consumer.receiveBody(String.class, ServerFixture.WAIT));
    }

    @Test
    @EnabledIfEnvironmentVariable(named = "HANDFAST_NIGHTLY", matches = ".+")
    void aChangeToATopicThatTheRemoteLacksKeepsTheSubscription() throws Exception {
        context.setClientID("shop");
        Topic prices = context.createTopic("prices@hq");
        context.createDurableConsumer(prices, "s").close();
        ServerFixture.await(() -> !hq.client().subscriptions("prices").isEmpty());
        publish("before", "emea");
        ServerFixture.await(() -> server.client().queue("prices_hq.shop.s." + hash()).messages() == 1);

        Topic typo = context.createTopic("typo@hq");
        assertThrows(InvalidDestinationRuntimeException.class, () -> context.createDurableConsumer(typo, "s"));
        assertEquals(List.of(), server.client().subscriptions("typo@hq"));
        server.run("remote", "pause", "hq");
        String error = assertThrows(JMSRuntimeException.class, () -> context.createDurableConsumer(typo, "s"))
                .getMessage();
        assertTrue(error.contains("try again"), error);
        assertEquals(List.of(), server.client().subscriptions("typo@hq"));
        server.run("remote", "resume", "hq");
        publish("after", "emea");
        try (JMSConsumer consumer = context.createDurableConsumer(prices, "s")) {
            assertEquals("before", consumer.receiveBody(String.class, ServerFixture.WAIT));
            assertEquals("after", consumer.receiveBody(String.class, ServerFixture.WAIT));
        }
        hq.client().createTopic("typo");
        context.createDurableConsumer(typo, "s").close();
        assertEquals(1, hq.client().subscriptions("typo").size());
    }

    @Test
    void anInterruptedChangeOfTheTopicNeedsTheRemotesAcceptanceToo() throws Exception {
        server.client().createTopic("prices");
        context.setClientID("shop");
        Topic typo = context.createTopic("typo@hq");
        String made = "typo_hq.shop.s." + hash();
        context.createDurableConsumer(typo, "s").close();
        Map<String, String> marks = server.client().queue(made).settings();
        context.createDurableConsumer(context.createTopic("prices"), "s").close();
        server.client().createQueue(made, marks);
        server.client().subscribe("typo@hq", made);

        assertThrows(InvalidDestinationRuntimeException.class, () -> context.createDurableConsumer(typo, "s"));
        assertEquals(1, server.client().subscriptions("prices").size());
        hq.client().createTopic("typo");
        context.createDurableConsumer(typo, "s").close();
        assertEquals(1, hq.client().subscriptions("typo").size());
        assertEquals(List.of(), server.client().subscriptions("prices"));
    }

    @Test
    void anUnconfirmedMoveHasNoConsumerAndLeavesTheOldBacklog() throws Exception {
        handfast.Handfast client = server.client();
        client.createTopic("prices");
        server.run("remote", "pause", "hq");
        Topic prices = context.createTopic("prices");
        Topic typo = context.createTopic("typo@hq");
        String made = "typo_hq.s." + Texts.hash("true", null, "s").substring(0, 12);
        context.createSharedDurableConsumer(prices, "s").close();
        context.createProducer().send(prices, "kept");
        Map<String, String> before = client.queue("prices.s").settings();

        // This records what a kill during the wait would leave, and makes that again after the refusal.
        Future<JMSConsumer> move = ServerFixture.background(() -> context.createSharedDurableConsumer(typo, "s"));
        ServerFixture.await(() -> client.queues().stream().anyMatch(queue -> queue.name().equals(made)));
        Map<String, String> marks = client.queue(made).settings();
        String during = client.queue("prices.s").settings().get("label");
        server.run("remote", "resume", "hq");
        assertThrows(ExecutionException.class, move::get);
        server.run("remote", "pause", "hq");
        client.setQueue("prices.s", Map.of("label", during));
        client.createQueue(made, marks);
        client.subscribe("typo@hq", made);

        Claim mover = Claim.make(client, marks.get("type").replace("subscription", "consumer"));
        String error = assertThrows(JMSRuntimeException.class, () -> context.createSharedDurableConsumer(typo, "s"))
                .getMessage();
        assertTrue(error.contains("try again"), error);
        mover.release();

        JMSConsumer consumer = context.createSharedDurableConsumer(prices, "s");
        assertEquals("kept", consumer.receiveBody(String.class, 10_000));
        assertEquals(before, client.queue("prices.s").settings());
        assertTrue(client.queues().stream().noneMatch(queue -> queue.name().equals(made)));
    }

    @Test
    @EnabledIfEnvironmentVariable(named = "HANDFAST_NIGHTLY", matches = ".+")
    void consumersLearnThatTheTopicIsGoneAndResumeWithANewOne() throws Exception {
        Topic prices = context.createTopic("prices@hq");
        List<JMSConsumer> told = List.of(context.createSharedDurableConsumer(prices, "durable"),
                context.createSharedConsumer(prices, "shared"));
        JMSConsumer late = context.createSharedDurableConsumer(prices, "late");
        ServerFixture.await(() -> hq.client().subscriptions("prices").size() == 3);

        server.run("remote", "pause", "hq");
        hq.client().deleteQueue("prices");
        told.forEach(consumer -> assertNull(consumer.receive(1_500)));
        assertEquals(2, server.client().queue("prices@hq").messages());
        server.run("remote", "resume", "hq");
        for (JMSConsumer consumer : told) {
            assertTrue(Child.within(20_000, () -> fails(consumer)));
            String error =
                    assertThrows(InvalidDestinationRuntimeException.class, consumer::receiveNoWait).getMessage();
            assertTrue(error.contains("prices@hq"), error);
        }

        hq.client().createTopic("prices");
        List<JMSConsumer> all = List.of(told.get(0), told.get(1), late);
        ServerFixture.await(() -> all.stream().filter(RemoteTopicTest::fails).toList().isEmpty()
                && hq.client().subscriptions("prices").size() == 3);
        publish("new", "emea");
        all.forEach(consumer -> assertEquals("new", consumer.receiveBody(String.class, ServerFixture.WAIT)));
    }

    @Test
    void aConsumerReportsARecreatedTopicOnceAndSubscribesAtOnce() throws Exception {
        JMSConsumer consumer = context.createSharedDurableConsumer(context.createTopic("prices@hq"), "s");
        // These make the first request and see its answer. The next one would be due in a minute.
        assertNull(consumer.receiveNoWait());
        ServerFixture.await(() -> server.client().queue("prices@hq").messages() == 0);
        assertNull(consumer.receive(1_100));

        hq.client().deleteQueue("prices");
        hq.client().createTopic("prices");
        String error = assertThrows(JMSRuntimeException.class, () -> consumer.receive(20_000)).getMessage();
        assertTrue(error.contains("may have been missed"), error);
        assertTrue(Child.within(20_000,
                () -> consumer.receive(100) == null && !hq.client().subscriptions("prices").isEmpty()));
        publish("new", "emea");
        assertEquals("new", consumer.receiveBody(String.class, ServerFixture.WAIT));
    }

    private static boolean fails(JMSConsumer consumer) {
        try {
            assertNull(consumer.receive(100));
            return false;
        } catch (JMSRuntimeException error) {
            return error instanceof InvalidDestinationRuntimeException;
        }
    }

    private static String hash() {
        return Texts.hash("true", "shop", "s").substring(0, 12);
    }
}
