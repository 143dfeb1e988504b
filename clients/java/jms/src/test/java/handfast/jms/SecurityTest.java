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
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.junit.jupiter.api.io.TempDir;

/** Keys as passwords, and users who have only the permissions that the guide names. */
@Timeout(180)
class SecurityTest {
    private static String addUser(TestServer server, String name) throws Exception {
        return server.run("user", "add", name, "--output", "json").replaceFirst("(?s).*\"key\": ?\"([^\"]+)\".*", "$1");
    }

    @Test
    void aRefusedSubscriberLeavesTheSubscriptionAsItWas(@TempDir Path directory) throws Exception {
        try (TestServer server = new TestServer(directory)) {
            server.run("queue", "create", "prices", "--topic");
            server.run("queue", "create", "wages", "--topic");
            ConnectionFactory factory = new HandfastConnectionFactory(server.url());
            try (JMSContext shop = factory.createContext("", addUser(server, "shop"));
                    JMSContext other = factory.createContext("", addUser(server, "other"))) {
                server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
                server.run("queue", "grant", "prices", "other", "ReceiveMessage");
                server.run("queue", "grant", "wages", "shop", "WriteMessage");
                Topic prices = shop.createTopic("prices");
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
        }
    }

    @Test
    void aTopicAndItsOrderAreKnownWithoutTheRightToSeeSettings(@TempDir Path directory) throws Exception {
        try (TestServer server = new TestServer(directory)) {
            server.run("queue", "create", "prices", "--topic", "--order", "key");
            ConnectionFactory factory = new HandfastConnectionFactory(server.url());
            try (JMSContext shop = factory.createContext("", addUser(server, "shop"))) {
                server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
                assertThrows(InvalidDestinationRuntimeException.class,
                        () -> shop.createProducer().send(shop.createQueue("prices"), "dropped"));
                shop.createSharedDurableConsumer(shop.createTopic("prices"), "s").close();
                shop.createProducer().send(shop.createQueue("prices"), "published");
                String shown = server.run("queue", "show", "prices.s", "--output", "json");
                assertTrue(shown.matches("(?s).*\"order\": ?\"key\".*"), shown);
            }
        }
    }

    @Test
    void aPasswordIsAKeyAndItsUsersPermissionsApply(@TempDir Path directory) throws Exception {
        try (TestServer server = new TestServer(directory)) {
            server.run("queue", "create", "orders");
            server.run("queue", "create", "prices", "--topic");
            String key = addUser(server, "shop");
            server.run("queue", "grant", "orders", "shop", "ReceiveMessage");
            server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
            ConnectionFactory factory = new HandfastConnectionFactory(server.url());
            for (String wrong : List.of(key + "x", "two words")) {
                assertThrows(JMSSecurityException.class, () -> factory.createConnection("shop", wrong));
            }
            try (JMSContext context = factory.createContext("ignored", key)) {
                context.setClientID("till");
                Queue orders = context.createQueue("orders");
                assertNull(context.createConsumer(orders).receiveNoWait());
                assertThrows(JMSSecurityRuntimeException.class, () -> context.createProducer().send(orders, "a"));

                Topic prices = context.createTopic("prices");
                try (JMSConsumer consumer = context.createDurableConsumer(prices, "s")) {
                    assertThrows(JMSRuntimeException.class, () -> context.createDurableConsumer(prices, "s"));
                    context.createProducer().send(prices, "a");
                    assertEquals("shop", consumer.receive().getStringProperty("JMSXUserID"));
                }
                context.unsubscribe("s");
            }
        }
    }

    @Test
    void aChangeThatCannotCreateItsQueueKeepsTheSubscription(@TempDir Path directory) throws Exception {
        try (TestServer server = new TestServer(directory)) {
            for (String topic : List.of("prices", "wages")) {
                server.run("queue", "create", topic, "--topic");
            }
            server.run("queue", "create", "wages.s");
            ConnectionFactory factory = new HandfastConnectionFactory(server.url());
            try (JMSContext shop = factory.createContext("", addUser(server, "shop"))) {
                server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
                server.run("queue", "grant", "wages", "shop", "ReceiveMessage");
                Topic prices = shop.createTopic("prices");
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
        }
    }

    @Test
    void aChangeThatMayNotPurgeKeepsTheSubscription(@TempDir Path directory) throws Exception {
        try (TestServer server = new TestServer(directory)) {
            server.run("queue", "create", "prices", "--topic");
            ConnectionFactory factory = new HandfastConnectionFactory(server.url());
            try (JMSContext shop = factory.createContext("", addUser(server, "shop"))) {
                addUser(server, "other");
                server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
                Topic prices = shop.createTopic("prices");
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
        }
    }

    @Test
    void aHiddenSubscriptionIsNotTakenForAMissingOne(@TempDir Path directory) throws Exception {
        try (TestServer server = new TestServer(directory)) {
            server.run("queue", "create", "prices", "--topic");
            ConnectionFactory factory = new HandfastConnectionFactory(server.url());
            try (JMSContext shop = factory.createContext("", addUser(server, "shop"));
                    JMSContext other = factory.createContext("", addUser(server, "other"))) {
                server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
                server.run("queue", "grant", "prices", "other", "ReceiveMessage");
                Topic prices = shop.createTopic("prices");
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
                String error = assertThrows(JMSRuntimeException.class, () -> second.receive(20_000)).getMessage();
                assertTrue(error.contains("GetQueueProperties"), error);
            }
        }
    }

    @Test
    void theConsumerOfAnotherUserNoticesAChange(@TempDir Path directory) throws Exception {
        try (TestServer server = new TestServer(directory)) {
            server.run("queue", "create", "prices", "--topic");
            ConnectionFactory factory = new HandfastConnectionFactory(server.url());
            try (JMSContext shop = factory.createContext("", addUser(server, "shop"));
                    JMSContext other = factory.createContext("", addUser(server, "other"))) {
                server.run("queue", "grant", "prices", "shop", "GenericRead");
                server.run("queue", "grant", "prices", "other", "GenericRead");
                Topic prices = shop.createTopic("prices");
                shop.createSharedDurableConsumer(prices, "s", "n = 1").close();
                server.run("queue", "grant", "prices.s", "other", "FullControl");
                JMSConsumer consumer = other.createSharedDurableConsumer(prices, "s", "n = 1");
                shop.createSharedDurableConsumer(prices, "s", "n = 2").close();

                String error = assertThrows(InvalidDestinationRuntimeException.class,
                        () -> consumer.receive(ServerFixture.WAIT)).getMessage();
                assertTrue(error.contains("changed"), error);
            }
        }
    }

    @Test
    void anotherUserCannotReplaceASubscription(@TempDir Path directory) throws Exception {
        try (TestServer server = new TestServer(directory)) {
            server.run("queue", "create", "prices", "--topic");
            ConnectionFactory factory = new HandfastConnectionFactory(server.url());
            try (JMSContext shop = factory.createContext("", addUser(server, "shop"));
                    JMSContext other = factory.createContext("", addUser(server, "other"))) {
                server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
                server.run("queue", "grant", "prices", "other", "ReceiveMessage");
                Topic prices = shop.createTopic("prices");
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
        }
    }

    private static void assertRefused(String remedy, Executable call) {
        String error = assertThrows(JMSRuntimeException.class, call).getMessage();
        assertTrue(error.contains(remedy), error);
    }

    @Test
    void aChangeToARemoteNeedsAUserWhoSeesItsAnswer(@TempDir Path directory) throws Exception {
        try (TestServer hq = new TestServer(directory); TestServer server = new TestServer(directory)) {
            server.run("queue", "create", "prices", "--topic");
            server.run("remote", "add", "hq", hq.url());
            server.run("queue", "create", "audit");
            server.run("subscribe", "wages@hq", "audit");
            server.run("queue", "set", "wages@hq", "--dead-letter", "audit");
            ConnectionFactory factory = new HandfastConnectionFactory(server.url());
            try (JMSContext shop = factory.createContext("", addUser(server, "shop"))) {
                server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
                server.run("queue", "grant", "wages@hq", "shop", "ReceiveMessage");
                Topic prices = shop.createTopic("prices");
                Topic wages = shop.createTopic("wages@hq");
                shop.createSharedDurableConsumer(prices, "s").close();

                assertRefused("GetQueueProperties", () -> shop.createSharedDurableConsumer(wages, "s"));
                shop.createProducer().send(prices, "kept");
                JMSConsumer consumer = shop.createSharedDurableConsumer(prices, "s");
                assertEquals("kept", consumer.receiveBody(String.class, 10_000));
            }
        }
    }

    @Test
    void aConsumerOfARemotesTopicIsToldWhoMustAct(@TempDir Path directory) throws Exception {
        List<String> warnings = new CopyOnWriteArrayList<>();
        Logger log = Logger.getLogger("handfast.jms");
        log.setFilter(record -> warnings.add(record.getMessage()));
        try (TestServer hq = new TestServer(directory); TestServer server = new TestServer(directory)) {
            hq.client().createTopic("prices");
            server.run("remote", "add", "hq", hq.url());
            ConnectionFactory factory = new HandfastConnectionFactory(server.url());
            String key = addUser(server, "shop");
            try (JMSContext shop = factory.createContext("", key);
                    JMSContext other = factory.createContext("", addUser(server, "other"));
                    handfast.Handfast owner = handfast.Handfast.connect(server.url(), key)) {
                server.run("queue", "grant", "prices@hq", "shop", "ReceiveMessage");
                server.run("queue", "grant", "prices@hq", "other", "GenericRead");
                Topic prices = shop.createTopic("prices@hq");
                shop.createSharedDurableConsumer(prices, "s").close();
                shop.createSharedDurableConsumer(prices, "s").close();
                other.createSharedDurableConsumer(prices, "seen").close();
                assertEquals(1, warnings.stream().filter(text -> text.contains("GetQueueProperties")).count());

                String queue = owner.queues().stream().map(handfast.QueueInfo::name)
                        .filter(name -> name.startsWith("prices_hq.s.")).findAny().orElseThrow();
                server.run("queue", "grant", queue, "other", "FullControl");
                ServerFixture.await(() -> hq.client().subscriptions("prices").size() == 2);
                hq.client().deleteQueue("prices");
                hq.client().createTopic("prices");
                ServerFixture.await(() -> new RemoteRequest("prices@hq", queue).nextEnd(owner) != null);
                try (JMSConsumer consumer = other.createSharedDurableConsumer(prices, "s")) {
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
                assertRefused("suspended", () -> shop.createSharedDurableConsumer(prices, "s", "region = 'emea'"));
            }
        } finally {
            log.setFilter(null);
        }
    }

    @Test
    void onlyItsOwnUserResumesASubscription(@TempDir Path directory) throws Exception {
        try (TestServer server = new TestServer(directory)) {
            server.run("queue", "create", "prices", "--topic");
            ConnectionFactory factory = new HandfastConnectionFactory(server.url());
            try (JMSContext shop = factory.createContext("", addUser(server, "shop"));
                    JMSContext other = factory.createContext("", addUser(server, "other"))) {
                server.run("queue", "grant", "prices", "other", "ReceiveMessage");
                Topic prices = shop.createTopic("prices");
                other.createSharedDurableConsumer(prices, "s").close();
                server.run("queue", "grant", "prices.s", "shop", "FullControl");
                server.run("send", "prices.s", "backlog");
                server.run("queue", "delete", "prices");
                server.run("queue", "create", "prices", "--topic");
                server.run("queue", "grant", "prices", "shop", "ReceiveMessage");

                String error = assertThrows(JMSRuntimeException.class,
                        () -> shop.createSharedDurableConsumer(prices, "s")).getMessage();
                assertTrue(error.contains("handfast queue delete"), error);
            }
        }
    }

    @Test
    void noLocalTellsUsersWithOneClientIdApart(@TempDir Path directory) throws Exception {
        try (TestServer server = new TestServer(directory)) {
            server.run("queue", "create", "prices", "--topic");
            ConnectionFactory factory = new HandfastConnectionFactory(server.url());
            try (JMSContext ann = factory.createContext("", addUser(server, "ann"));
                    JMSContext bob = factory.createContext("", addUser(server, "bob"))) {
                server.run("queue", "grant", "prices", "ann", "ReceiveMessage", "WriteMessage");
                server.run("queue", "grant", "prices", "bob", "WriteMessage");
                ann.setClientID("app");
                bob.setClientID("app");
                Topic prices = ann.createTopic("prices");
                JMSConsumer consumer = ann.createConsumer(prices, null, true);
                ann.createProducer().send(prices, "own");
                bob.createProducer().send(prices, "same client ID");
                assertEquals("same client ID", consumer.receiveBody(String.class, 10_000));
            }
        }
    }

    @Test
    void consumersLearnThatTheirTopicWasDeleted(@TempDir Path directory) throws Exception {
        try (TestServer server = new TestServer(directory)) {
            server.run("queue", "create", "prices", "--topic");
            ConnectionFactory factory = new HandfastConnectionFactory(server.url());
            try (JMSContext shop = factory.createContext("", addUser(server, "shop"))) {
                server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");
                Topic prices = shop.createTopic("prices");
                JMSConsumer unnamed = shop.createConsumer(prices);
                JMSConsumer shared = shop.createSharedConsumer(prices, "s");
                JMSConsumer durable = shop.createSharedDurableConsumer(prices, "s");
                shop.createProducer().send(prices, "before");
                assertEquals("before", unnamed.receiveBody(String.class, ServerFixture.WAIT));
                server.run("queue", "delete", "prices");
                server.run("queue", "create", "prices", "--topic");
                server.run("queue", "grant", "prices", "shop", "ReceiveMessage", "WriteMessage");

                String report = assertThrows(JMSRuntimeException.class, () -> unnamed.receive(20_000)).getMessage();
                assertTrue(report.contains("subscribed again"), report);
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
    }
}
