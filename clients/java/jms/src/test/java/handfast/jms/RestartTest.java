package handfast.jms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.Handfast;
import handfast.TestServer;
import jakarta.jms.IllegalStateRuntimeException;
import jakarta.jms.InvalidDestinationException;
import jakarta.jms.InvalidDestinationRuntimeException;
import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.JMSRuntimeException;
import jakarta.jms.Message;
import jakarta.jms.Queue;
import jakarta.jms.Topic;
import jakarta.jms.TransactionRolledBackRuntimeException;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** What connections, listeners and transactions do when the server is killed and comes back. */
@Timeout(180)
class RestartTest {
    private final Topic prices = new HandfastTopic("prices");
    private TestServer server;
    private JMSContext context;

    @BeforeEach
    void start(@TempDir Path directory) throws Exception {
        server = new TestServer(directory);
        server.client().createTopic("prices");
        context = new HandfastConnectionFactory(server.url()).createContext();
    }

    @AfterEach
    void stop() {
        context.close();
        server.close();
    }

    @Test
    void listenersGoOnAndATransactionThatHasLostWorkRollsBack() throws Exception {
        BlockingQueue<JMSException> reported = new LinkedBlockingQueue<>();
        BlockingQueue<Message> heard = new LinkedBlockingQueue<>();
        Queue orders = new HandfastQueue("orders");
        Queue shipments = new HandfastQueue("shipments");
        try (JMSContext working = context.createContext(JMSContext.SESSION_TRANSACTED)) {
            Handfast client = server.client();
            client.createQueue("orders");
            client.createQueue("shipments");
            client.send("orders", handfast.Message.text("order"));
            context.setExceptionListener(reported::add);
            context.createConsumer(shipments).setMessageListener(heard::add);
            JMSConsumer consumer = working.createConsumer(orders);
            assertNotNull(consumer.receive());

            server.child().close();
            assertTrue(reported.take().getMessage().contains("was lost"));
            assertThrows(JMSException.class, new HandfastConnectionFactory(server.url())::createConnection);
            assertThrows(JMSRuntimeException.class, consumer::receiveNoWait);
            server.child().start();

            working.createProducer().send(shipments, "without its receive");
            assertThrows(TransactionRolledBackRuntimeException.class, working::commit);
            Message again = consumer.receive();
            ServerFixture.assertDelivery("order", 2, again);
            working.createProducer().send(shipments, again.getBody(String.class));
            working.commit();
            ServerFixture.assertDelivery("order", 1, heard.take());
        }
    }

    @Test
    void aSubscriberReportsTheGapAndSubscribesAgain() throws Exception {
        JMSConsumer consumer = context.createConsumer(prices, "region = 'emea'");
        server.child().close();
        server.child().start();

        String report = assertThrows(JMSRuntimeException.class, consumer::receiveNoWait).getMessage();
        assertTrue(report.contains("subscribed again"), report);
        context.createProducer().send(prices, "not selected");
        context.createProducer().setProperty("region", "emea").send(prices, "selected");
        ServerFixture.assertDelivery("selected", 1, consumer.receive());
        consumer.close();
        assertEquals(List.of(), server.client().subscriptions("prices"));
    }

    @Test
    void aSharedSubscriptionKeepsItsMessagesOrReportsTheGap() throws Exception {
        JMSConsumer resumed = context.createSharedConsumer(prices, "kept");
        JMSConsumer idle = context.createSharedConsumer(prices, "replaced");
        server.child().restart();

        assertNull(resumed.receiveNoWait());
        context.createProducer().send(prices, "first");
        ServerFixture.await(() -> server.client().queue("prices").messages() == 0);
        JMSConsumer joined = context.createSharedConsumer(prices, "kept");
        ServerFixture.assertDelivery("first", 1, joined.receiveNoWait());

        context.createSharedConsumer(prices, "replaced");
        String report = assertThrows(JMSRuntimeException.class, idle::receiveNoWait).getMessage();
        assertTrue(report.contains("subscribed again"), report);
        context.createProducer().send(prices, "second");
        ServerFixture.assertDelivery("second", 1, idle.receive());
        for (JMSConsumer consumer : List.of(resumed, joined)) {
            consumer.close();
        }
        assertEquals(1, server.client().subscriptions("prices").size());
    }

    @Test
    void aDurableConsumerTakesItsNameAgainOrFails() throws Exception {
        context.setClientID("shop");
        JMSConsumer resumed = context.createSharedDurableConsumer(prices, "kept", "r = 'eu'");
        JMSConsumer idle = context.createSharedDurableConsumer(prices, "replaced", "r = 'eu'");
        JMSConsumer unshared = context.createDurableConsumer(prices, "taken");
        server.child().restart();

        assertNull(resumed.receiveNoWait());
        assertThrows(IllegalStateRuntimeException.class,
                () -> context.createSharedDurableConsumer(prices, "kept", "r = 'us'"));
        JMSConsumer second = context.createDurableConsumer(prices, "taken");
        assertThrows(IllegalStateRuntimeException.class, unshared::receiveNoWait);
        second.close();
        assertNull(unshared.receiveNoWait());

        JMSConsumer changed = context.createSharedDurableConsumer(prices, "replaced", "r = 'us'");
        context.createProducer().setProperty("r", "us").send(prices, "us");
        assertThrows(InvalidDestinationRuntimeException.class, () -> idle.receive(ServerFixture.WAIT));
        ServerFixture.assertDelivery("us", 1, changed.receive());
        changed.close();
        context.unsubscribe("replaced");
    }

    @Test
    void aListenerReportsTheEndOfItsSubscriptionAfterALostConnection() throws Exception {
        BlockingQueue<JMSException> reported = new LinkedBlockingQueue<>();
        context.setExceptionListener(reported::add);
        context.createSharedDurableConsumer(prices, "s").setMessageListener(message -> { });
        ServerFixture.await(() -> server.client().queue("prices.s").waitingReceives() == 1);
        server.child().restart();
        server.client().deleteQueue("prices.s", true);
        Deadline deadline = Deadline.in(20_000);
        while (!(reported.poll(100, TimeUnit.MILLISECONDS) instanceof InvalidDestinationException)) {
            assertFalse(deadline.hasPassed(), "only the lost connection was reported");
        }
    }
}
