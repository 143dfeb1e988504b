package habits;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import handfast.Child;
import handfast.RejectException;
import handfast.boot.ImmediateSends;
import handfast.jms.HandfastQueue;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.jms.core.MessagePostProcessor;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.annotation.Propagation;

/** Sends that must not wait for their transaction, and work that cannot join it. */
class ApartTest extends WithHabits {
    @Autowired ImmediateSends immediate;

    private void request(String queue) {
        handfast.client().createQueue(queue, Map.of());
        jms.convertAndSend(queue, "price", request -> {
            request.setJMSReplyTo(new HandfastQueue("replies"));
            return request;
        });
    }

    @Test
    void aRequestThatStaysUnsentIsReported(CapturedOutput log) throws Exception {
        in(Propagation.REQUIRED, () -> request("committed"));
        TransactionStatus open = manager.getTransaction(null);
        try {
            request("waiting");
            Child.eventually("it is logged", () -> log.getAll().contains("request to waiting is still unsent"));
        } finally {
            manager.rollback(open);
        }
        assertWarnings(0, log, "request to committed");
    }

    @Test
    void aTemplateCanSendAtOnce() throws Exception {
        JmsTemplate atOnce = new JmsTemplate(immediate.connectionFactory());
        Habits.habit = order -> {
            atOnce.convertAndSend("shipments", order);
            book("bad");
        };
        assertThrows(RuntimeException.class, () -> in(Propagation.REQUIRED, () -> Habits.habit.accept("desk")));
        jms.convertAndSend("orders", "lamp");
        assertThrows(RuntimeException.class, handfast::drain);
        assertEquals(List.of("desk", "lamp"), handfast.texts("shipments"));
    }

    @Test
    void aReceiveThatCannotJoinItsTransactionIsRefused() throws Exception {
        jms.convertAndSend("replies", "desk");
        assertFails("would not commit", () -> in(Propagation.REQUIRED, () -> jms.receive("replies")));
        assertFails("would not commit", () -> deliver("orders", () -> jms.receive("replies")));
        assertEquals(List.of("desk"), handfast.texts("replies"));
    }

    @Test
    void aMethodThatSuspendsTheListenersTransactionSendsAndReceivesAtOnce() throws Exception {
        deliver("orders", () -> {
            book("undone");
            in(Propagation.NOT_SUPPORTED, () -> {
                jms.convertAndSend("replies", "apart");
                jms.convertAndSend("shipments", jms.receiveAndConvert("replies"));
            });
            throw new RejectException("unknown customer");
        });
        assertEquals(List.of("apart"), handfast.texts("shipments"));
    }

    @Test
    void aSendInATransactionOfAnotherDataSourceIsRefusedUntilItHasEnded() throws Exception {
        manager = new DataSourceTransactionManager(new DriverManagerDataSource(DATABASE.jdbcUrl()));
        assertFails("cannot commit with", () -> in(Propagation.REQUIRED, () -> {
            shipAfterCompletion("archive");
            jms.convertAndSend("shipments", "never");
        }));
        assertEquals(List.of("archive rolled back"), handfast.texts("shipments"));
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aWaitForTheReplyToAnUnsentRequestIsReported(boolean namesQueue, CapturedOutput log) throws Exception {
        MessagePostProcessor asRequest = request -> {
            request.setJMSCorrelationID("r1");
            request.setJMSReplyTo(namesQueue ? new HandfastQueue("replies") : null);
            return request;
        };
        JmsTemplate atOnce = new JmsTemplate(immediate.connectionFactory());
        Runnable await = () -> {
            atOnce.convertAndSend("replies", "42", asRequest);
            assertEquals("42", atOnce.receiveSelectedAndConvert("replies", "JMSCorrelationID = 'r1'"));
        };
        Consumer<JmsTemplate> ask = template -> {
            template.convertAndSend("shipments", "price", asRequest);
            await.run();
        };
        in(Propagation.REQUIRED, () -> jms.convertAndSend("shipments", "price", asRequest));
        await.run();
        in(Propagation.REQUIRED, () -> ask.accept(atOnce));
        assertWarnings(0, log, "waits for a reply");
        in(Propagation.REQUIRED, () -> ask.accept(jms));
        deliver("orders", () -> ask.accept(jms));
        assertWarnings(2, log, "waits for a reply at replies");
    }
}
