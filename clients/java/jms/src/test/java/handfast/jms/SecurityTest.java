package handfast.jms;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;

import handfast.TestServer;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSRuntimeException;
import jakarta.jms.JMSSecurityException;
import jakarta.jms.JMSSecurityRuntimeException;
import jakarta.jms.Queue;
import jakarta.jms.Topic;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Keys as passwords, and users who have only the permissions that the guide names. */
@Timeout(180)
class SecurityTest {
    @Test
    void aPasswordIsAKeyAndItsUsersPermissionsApply(@TempDir Path directory) throws Exception {
        try (TestServer server = new TestServer(directory)) {
            server.run("queue", "create", "orders");
            server.run("queue", "create", "prices", "--topic");
            String added = server.run("user", "add", "shop", "--output", "json");
            String key = added.replaceFirst("(?s).*\"key\": ?\"([^\"]+)\".*", "$1");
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
}
