package handfast.jms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.TestServer;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.InvalidDestinationRuntimeException;
import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSRuntimeException;
import jakarta.jms.JMSSecurityException;
import jakarta.jms.JMSSecurityRuntimeException;
import jakarta.jms.Queue;
import jakarta.jms.Topic;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

/** Keys as passwords, and users who have only the permissions that the guide names. */
@Timeout(180)
class SecurityTest {
    private final Topic prices = new HandfastTopic("prices");
    private TestServer server;
    private ConnectionFactory factory;
    private String key;
    private JMSContext shop;
    private JMSContext other;

    @BeforeEach
    void start(@TempDir Path directory) throws Exception {
        server = new TestServer(directory);
        server.client().createTopic("prices");
        factory = new HandfastConnectionFactory(server.url());
        key = addUser("shop");
        shop = factory.createContext("ignored", key);
        other = factory.createContext("", addUser("other"));
    }

    @AfterEach
    void stop() {
        other.close();
        shop.close();
        server.close();
    }

    private String addUser(String name) throws Exception {
        return server.run("user", "add", name, "--output", "json").replaceFirst("(?s).*\"key\": ?\"([^\"]+)\".*", "$1");
    }

    @Test
    void aRefusedSubscriberLeavesTheSubscriptionAsItWas() throws Exception {
        server.run("queue", "create", "wages", "--topic");
        server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
        server.run("queue", "grant", "prices", "other", "ReceiveMessage");
        server.run("queue", "grant", "wages", "shop", "WriteMessage");
        shop.createSharedDurableConsumer(prices, "s").close();
        shop.createProducer().send(prices, "kept");

        assertThrows(JMSSecurityRuntimeException.class,
                () -> shop.createSharedDurableConsumer(shop.createTopic("wages"), "s"));
        JMSRuntimeException taken =
                assertThrows(JMSRuntimeException.class, () -> other.createSharedDurableConsumer(prices, "s"));
        JMSConsumer consumer = shop.createSharedDurableConsumer(prices, "s");
        assertEquals("kept", consumer.receiveBody(String.class, ServerFixture.WAIT));
        assertTrue(taken.getMessage().contains("another user"), taken.getMessage());
    }

    @Test
    void aTopicAndItsOrderAreKnownWithoutTheRightToSeeSettings() throws Exception {
        server.run("queue", "set", "prices", "--order", "key");
        server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
        assertThrows(InvalidDestinationRuntimeException.class,
                () -> shop.createProducer().send(shop.createQueue("prices"), "dropped"));
        shop.createSharedDurableConsumer(prices, "s").close();
        shop.createProducer().send(shop.createQueue("prices"), "published");
        String shown = server.run("queue", "show", "prices.s", "--output", "json");
        assertTrue(shown.matches("(?s).*\"order\": ?\"key\".*"), shown);
    }

    @Test
    void aPasswordIsAKeyAndItsUsersPermissionsApply() throws Exception {
        server.run("queue", "create", "orders");
        server.run("queue", "grant", "orders", "shop", "ReceiveMessage");
        server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
        for (String wrong : List.of(key + "x", "two words")) {
            assertThrows(JMSSecurityException.class, () -> factory.createConnection("shop", wrong));
        }
        shop.setClientID("till");
        Queue orders = shop.createQueue("orders");
        assertNull(shop.createConsumer(orders).receiveNoWait());
        assertThrows(JMSSecurityRuntimeException.class, () -> shop.createProducer().send(orders, "a"));

        try (JMSConsumer consumer = shop.createDurableConsumer(prices, "s")) {
            assertThrows(JMSRuntimeException.class, () -> shop.createDurableConsumer(prices, "s"));
            shop.createProducer().send(prices, "a");
            assertEquals("shop", consumer.receive().getStringProperty("JMSXUserID"));
        }
        shop.unsubscribe("s");
    }

    @Test
    void aChangeThatCannotCreateItsQueueKeepsTheSubscription() throws Exception {
        server.run("queue", "create", "wages", "--topic");
        server.run("queue", "create", "wages.s");
        server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
        server.run("queue", "grant", "wages", "shop", "ReceiveMessage");
        shop.createSharedDurableConsumer(prices, "s").close();
        shop.createProducer().send(prices, "kept");

        assertThrows(JMSRuntimeException.class,
                () -> shop.createSharedDurableConsumer(shop.createTopic("wages"), "s"));
        server.run("user", "revoke", "everyone", "CreateQueue");
        assertThrows(JMSSecurityRuntimeException.class,
                () -> shop.createSharedDurableConsumer(prices, "s", "n = 1"));
        JMSConsumer consumer = shop.createSharedDurableConsumer(prices, "s");
        assertEquals("kept", consumer.receiveBody(String.class, ServerFixture.WAIT));
    }

    @Test
    void aChangeThatMayNotPurgeKeepsTheSubscription() throws Exception {
        server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
        shop.createSharedDurableConsumer(prices, "s", "n IS NULL").close();
        shop.createProducer().send(prices, "before");
        server.run("queue", "owner", "prices.s", "other");
        server.run("queue", "revoke", "prices.s", "shop", "ReceiveMessage");

        assertThrows(JMSSecurityRuntimeException.class,
                () -> shop.createSharedDurableConsumer(prices, "s", "n = 1"));
        shop.createProducer().send(prices, "after");
        server.run("queue", "grant", "prices.s", "shop", "ReceiveMessage");
        JMSConsumer consumer = shop.createSharedDurableConsumer(prices, "s", "n IS NULL");
        assertEquals("before", consumer.receiveBody(String.class, 10_000));
        assertEquals("after", consumer.receiveBody(String.class, 10_000));
    }

    @Test
    void aHiddenSubscriptionIsNotTakenForAMissingOne() throws Exception {
        server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
        server.run("queue", "grant", "prices", "other", "ReceiveMessage");
        shop.createSharedDurableConsumer(prices, "s").close();
        server.run("queue", "grant", "prices.s", "other", "FullControl");
        for (String text : List.of("a", "b")) {
            String error = assertThrows(JMSSecurityRuntimeException.class,
                    () -> other.createSharedDurableConsumer(prices, "s")).getMessage();
            assertTrue(error.contains("GetQueueProperties"), error);
            shop.createProducer().send(prices, text);
        }
        server.run("queue", "grant", "prices", "other", "GetQueueProperties");
        JMSConsumer second = other.createSharedDurableConsumer(prices, "s");
        assertEquals("a", second.receiveBody(String.class, ServerFixture.WAIT));
        JMSConsumer owner = shop.createSharedDurableConsumer(prices, "s");
        assertEquals("b", owner.receiveBody(String.class, ServerFixture.WAIT));

        server.run("queue", "revoke", "prices", "other", "GetQueueProperties");
        assertRefused("GetQueueProperties", () -> second.receive(20_000));
    }

    @Test
    void theConsumerOfAnotherUserNoticesAChange() throws Exception {
        server.run("queue", "grant", "prices", "shop", "GenericRead");
        server.run("queue", "grant", "prices", "other", "GenericRead");
        shop.createSharedDurableConsumer(prices, "s", "n = 1").close();
        server.run("queue", "grant", "prices.s", "other", "FullControl");
        JMSConsumer consumer = other.createSharedDurableConsumer(prices, "s", "n = 1");
        shop.createSharedDurableConsumer(prices, "s", "n = 2").close();

        String error = assertThrows(InvalidDestinationRuntimeException.class,
                () -> consumer.receive(ServerFixture.WAIT)).getMessage();
        assertTrue(error.contains("changed"), error);
    }

    @Test
    void anotherUserCannotReplaceASubscription() throws Exception {
        server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
        server.run("queue", "grant", "prices", "other", "ReceiveMessage");
        shop.createSharedDurableConsumer(prices, "s").close();
        server.run("queue", "grant", "prices.s", "other", "FullControl");
        server.run("queue", "set", "prices", "--closed", "receives");
        shop.createProducer().send(prices, "waiting");

        assertRefused("GetQueueProperties", () -> other.createSharedDurableConsumer(prices, "s", "n IS NULL"));
        server.run("queue", "grant", "prices", "other", "GetQueueProperties");
        assertRefused("unsubscribe first", () -> other.createSharedDurableConsumer(prices, "s", "n IS NULL"));
        // The copies for a suspended subscription become dead letters, so it has publications to miss too.
        server.run("queue", "revoke", "prices", "shop", "ReceiveMessage");
        assertRefused("unsubscribe first", () -> other.createSharedDurableConsumer(prices, "s", "n IS NULL"));
        assertRefused("suspended", () -> other.createSharedDurableConsumer(prices, "s"));

        server.run("queue", "grant", "prices", "shop", "ReceiveMessage");
        server.run("queue", "set", "prices", "--closed", "none");
        JMSConsumer consumer = shop.createSharedDurableConsumer(prices, "s");
        assertEquals("waiting", consumer.receiveBody(String.class, 10_000));
    }

    private static void assertRefused(String remedy, Executable call) {
        String error = assertThrows(JMSRuntimeException.class, call).getMessage();
        assertTrue(error.contains(remedy), error);
    }

    @Test
    void aChangeToARemoteNeedsAUserWhoSeesItsAnswer(@TempDir Path directory) throws Exception {
        try (TestServer hq = new TestServer(directory)) {
            server.run("remote", "add", "hq", hq.url());
            server.run("queue", "create", "audit");
            server.run("subscribe", "wages@hq", "audit");
            server.run("queue", "set", "wages@hq", "--dead-letter", "audit");
            server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
            server.run("queue", "grant", "wages@hq", "shop", "ReceiveMessage");
            Topic wages = shop.createTopic("wages@hq");
            shop.createSharedDurableConsumer(prices, "s").close();

            assertRefused("GetQueueProperties", () -> shop.createSharedDurableConsumer(wages, "s"));
            shop.createProducer().send(prices, "kept");
            JMSConsumer consumer = shop.createSharedDurableConsumer(prices, "s");
            assertEquals("kept", consumer.receiveBody(String.class, 10_000));
        }
    }

    @Test
    void aConsumerOfARemotesTopicIsToldWhoMustAct(@TempDir Path directory) throws Exception {
        List<String> warnings = new CopyOnWriteArrayList<>();
        Logger log = Logger.getLogger("handfast.jms");
        log.setFilter(record -> warnings.add(record.getMessage()));
        try (TestServer hq = new TestServer(directory);
                handfast.Handfast owner = handfast.Handfast.connect(server.url(), key)) {
            hq.client().createTopic("prices");
            server.run("remote", "add", "hq", hq.url());
            server.run("queue", "grant", "prices@hq", "shop", "ReceiveMessage");
            server.run("queue", "grant", "prices@hq", "other", "GenericRead");
            Topic remote = shop.createTopic("prices@hq");
            shop.createSharedDurableConsumer(remote, "s").close();
            shop.createSharedDurableConsumer(remote, "s").close();
            other.createSharedDurableConsumer(remote, "seen").close();
            assertEquals(1, warnings.stream().filter(text -> text.contains("GetQueueProperties")).count());

            String queue = owner.queues().stream().map(handfast.QueueInfo::name)
                    .filter(name -> name.startsWith("prices_hq.s.")).findAny().orElseThrow();
            server.run("queue", "grant", queue, "other", "FullControl");
            ServerFixture.await(() -> hq.client().subscriptions("prices").size() == 2);
            hq.client().deleteQueue("prices");
            hq.client().createTopic("prices");
            ServerFixture.await(() -> new RemoteRequest("prices@hq", queue).nextEnd(owner) != null);
            try (JMSConsumer consumer = other.createSharedDurableConsumer(remote, "s")) {
                assertRefused("may have been missed", consumer::receiveNoWait);
                assertRefused("only shop can", consumer::receiveNoWait);
                owner.subscribe("prices@hq", queue);
                ServerFixture.await(() -> !hq.client().subscriptions("prices").isEmpty());
                hq.client().send("prices", handfast.Message.text("new"));
                ServerFixture.await(() -> owner.queue(queue).messages() == 1);
                assertEquals("new", consumer.receiveBody(String.class, ServerFixture.WAIT));
                assertNull(consumer.receiveNoWait());
            }

            server.run("queue", "revoke", "prices@hq", "shop", "ReceiveMessage");
            assertRefused("suspended", () -> shop.createSharedDurableConsumer(remote, "s", "region = 'emea'"));
        } finally {
            log.setFilter(null);
        }
    }

    @Test
    void onlyItsOwnUserResumesASubscription() throws Exception {
        server.run("queue", "grant", "prices", "other", "ReceiveMessage");
        other.createSharedDurableConsumer(prices, "s").close();
        server.run("queue", "grant", "prices.s", "shop", "FullControl");
        server.run("send", "prices.s", "backlog");
        server.run("queue", "delete", "prices");
        server.run("queue", "create", "prices", "--topic");
        server.run("queue", "grant", "prices", "shop", "ReceiveMessage");

        assertRefused("handfast queue delete", () -> shop.createSharedDurableConsumer(prices, "s"));
    }

    @Test
    void noLocalTellsUsersWithOneClientIdApart() throws Exception {
        server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
        server.run("queue", "grant", "prices", "other", "WriteMessage");
        shop.setClientID("app");
        other.setClientID("app");
        JMSConsumer consumer = shop.createConsumer(prices, null, true);
        shop.createProducer().send(prices, "own");
        other.createProducer().send(prices, "same client ID");
        assertEquals("same client ID", consumer.receiveBody(String.class, 10_000));
    }

    @Test
    void consumersLearnThatTheirTopicWasDeleted() throws Exception {
        server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
        JMSConsumer unnamed = shop.createConsumer(prices);
        JMSConsumer shared = shop.createSharedConsumer(prices, "s");
        JMSConsumer durable = shop.createSharedDurableConsumer(prices, "s");
        shop.createProducer().send(prices, "before");
        assertEquals("before", unnamed.receiveBody(String.class, ServerFixture.WAIT));
        server.run("queue", "delete", "prices");
        server.run("queue", "create", "prices", "--topic");
        server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");

        assertRefused("subscribed again", () -> unnamed.receive(20_000));
        for (JMSConsumer consumer : List.of(shared, durable)) {
            assertEquals("before", consumer.receiveBody(String.class, ServerFixture.WAIT));
            assertThrows(JMSRuntimeException.class, consumer::receiveNoWait);
        }
        assertThrows(InvalidDestinationRuntimeException.class, durable::receiveNoWait);
        // The failed consumer is still open, and must not block the new one for ever.
        JMSConsumer reopened = shop.createSharedDurableConsumer(prices, "s");
        assertRefused("may have missed", reopened::receiveNoWait);
        shop.createProducer().send(prices, "after");
        assertThrows(InvalidDestinationRuntimeException.class, durable::receiveNoWait);
        for (JMSConsumer consumer : List.of(unnamed, shared, reopened)) {
            assertEquals("after", consumer.receiveBody(String.class, ServerFixture.WAIT));
        }
    }
}
