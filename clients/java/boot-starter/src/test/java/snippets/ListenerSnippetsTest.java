package snippets;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.Message;
import handfast.RejectException;
import handfast.RetryAfterException;
import handfast.junit.HandfastFixture;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.core.JmsTemplate;
import shop.WithPostgres;

/** The guides' snippets for listeners, in an application without a resource. */
@SpringBootTest(classes = ListenerSnippetsTest.Orders.class,
    properties = {"handfast.resource=", "spring.profiles.active=jdbc"})
class ListenerSnippetsTest extends WithPostgres {
    @Autowired HandfastFixture handfast;
    @Autowired Orders orders;

    @EnableAutoConfiguration
    static class Orders {
        @Autowired JmsTemplate jms;
        private final List<String> shipped = new ArrayList<>();
        private final List<String> catalog = List.of("lamp");
        private int checks;

        // docs:begin failures
        @JmsListener(destination = "orders")
        public void book(String order) {
            if (!catalog.contains(order)) {
                throw new RejectException("unknown article");
            }
            if (!isInStock(order)) {
                throw new RetryAfterException(Duration.ofSeconds(30));
            }
            jms.convertAndSend("shipments", order);
        }
        // docs:end

        // docs:begin selector
        @JmsListener(destination = "shipments", selector = "region = 'emea'")
        public void ship(String order) {
            shipped.add(order);
        }
        // docs:end

        private boolean isInStock(String order) {
            jms.convertAndSend("shipments", order + ", check " + ++checks, message -> {
                message.setStringProperty("region", "emea");
                return message;
            });
            return checks > 2;
        }
    }

    @Test
    void sendsCommitWithTheReceiveAndAnUnselectedMessageEndsTheDrain() throws Exception {
        List.of("sofa", "lamp").forEach(order -> handfast.client().send("orders", Message.text(order)));
        String error = assertThrows(AssertionError.class, handfast::drain).getMessage();
        assertTrue(error.startsWith("cannot drain shipments: no handler"), error);
        assertEquals(List.of("lamp, check 3"), orders.shipped);
        assertEquals(List.of("lamp"), handfast.texts("shipments"));
        assertEquals("unknown article", handfast.messages("dead-letter").get(0).deadLetter().error());
    }
}
