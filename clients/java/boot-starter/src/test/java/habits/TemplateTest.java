package habits;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import jakarta.jms.JMSContext;
import jakarta.persistence.EntityManager;
import jakarta.persistence.PersistenceContext;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jms.JmsException;
import org.springframework.jms.config.JmsListenerEndpointRegistry;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** The sends of a {@code JmsTemplate} outside of listeners, judged by rows and messages. */
class TemplateTest extends WithHabits {
    @PersistenceContext EntityManager entities;

    private void useTemplate(boolean transacted) {
        jms = new JmsTemplate(jms.getConnectionFactory());
        jms.setSessionTransacted(transacted);
    }

    private void ship(String text) {
        jms.convertAndSend("shipments", text);
    }

    @Test
    void theListenersOfACachedContextRunOnlyInADrain(@Autowired JmsListenerEndpointRegistry registry) throws Exception {
        assertFalse(registry.isRunning());
        Habits.habit = this::book;
        in(Propagation.REQUIRED, () -> jms.convertAndSend("orders", "lamp"));
        handfast.drain();
        assertBooked("lamp");
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void aRefusedRowOrMessageUndoesTheOther(boolean transacted) throws Exception {
        useTemplate(transacted);
        assertThrows(RuntimeException.class, () -> in(Propagation.REQUIRED, () -> book("bad")));
        in(Propagation.REQUIRED, () -> book("lamp"));
        handfast.client().setQueue("shipments", Map.of("quota-messages", "1"));
        assertThrows(JmsException.class, () -> in(Propagation.REQUIRED, () -> book("desk")));
        assertBooked("lamp");
    }

    /** Spring only logs an exception from {@code beforeCompletion}. */
    @ParameterizedTest
    @ValueSource(strings = {"caught", "caught without a bean", "beforeCompletion", "Hibernate"})
    void aRefusedSendRollsBackWhateverSwallowsIt(String place) throws Exception {
        Runnable refused = () -> assertThrows(JmsException.class, () -> jms.convertAndSend("missing", "never"));
        if (place.endsWith("bean")) {
            manager = new DataSourceTransactionManager(jdbc.getDataSource());
        }
        assertFails("a send has failed", () -> in(Propagation.REQUIRED, () -> {
            jdbc.update("insert into booking values ('undone')");
            switch (place) {
                case "beforeCompletion" -> TransactionSynchronizationManager.registerSynchronization(
                    new TransactionSynchronization() {
                        @Override
                        public void beforeCompletion() {
                            refused.run();
                        }
                    });
                case "Hibernate" -> entities.persist(new Habits.Booking("flushed", refused));
                default -> refused.run();
            }
        }));
        assertBooked();
    }

    @Test
    void aSessionThatRollsBackItsSendsRollsBackTheTransaction() throws Exception {
        assertFails("a session has rolled back", () -> in(Propagation.REQUIRED, () -> {
            jdbc.update("insert into booking values ('undone')");
            try (JMSContext own = jms.getConnectionFactory().createContext(JMSContext.SESSION_TRANSACTED)) {
                own.createProducer().send(own.createQueue("shipments"), "never");
                own.rollback();
            }
        }));
        assertBooked();
    }

    @Test
    void aDuplicateIdDropsItsMessageAndFailsNoTransaction() throws Exception {
        Habits.habit = order -> jms.convertAndSend("shipments", order, message -> {
            message.setStringProperty("_AMQ_DUPL_ID", "order 7");
            return message;
        });
        List.of("desk", "sofa").forEach(order -> in(Propagation.REQUIRED, () -> Habits.habit.accept(order)));
        jms.convertAndSend("orders", "lamp");
        handfast.drain();
        assertEquals(List.of("desk"), handfast.texts("shipments"));
    }

    @Test
    void entitiesAreFlushedBeforeASend() throws Exception {
        in(Propagation.REQUIRED, () -> {
            entities.persist(new Habits.Booking("lamp", () -> ship("flushed")));
            ship("sent");
        });
        assertEquals(List.of("flushed", "sent"), handfast.texts("shipments"));
    }

    @Test
    void aSendFollowsTheInnermostTransaction() throws Exception {
        assertThrows(RuntimeException.class, () -> in(Propagation.REQUIRED, () -> {
            book("outer");
            in(Propagation.REQUIRES_NEW, () -> book("inner"));
            book("bad");
        }));
        assertBooked("inner");
    }

    @Test
    void aSavepointOfAManagerThatIsNoBeanUndoesItsSends() throws Exception {
        manager = new DataSourceTransactionManager(jdbc.getDataSource());
        in(Propagation.REQUIRED, () -> {
            book("desk");
            assertThrows(RuntimeException.class, () -> in(Propagation.NESTED, () -> book("bad")));
            book("lamp");
        });
        assertBooked("desk", "lamp");
    }

    @Test
    void aSendFromTheLastFlushJoins() throws Exception {
        Consumer<String> persist = order -> entities.persist(new Habits.Booking(order, () -> ship(order)));
        assertThrows(RuntimeException.class,
            () -> in(Propagation.REQUIRED, () -> List.of("desk", "bad").forEach(persist)));
        in(Propagation.REQUIRED, () -> persist.accept("lamp"));
        assertBooked("lamp");
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void theCallbacksOfACommitSendInOrder(boolean transacted) throws Exception {
        useTemplate(transacted);
        in(Propagation.REQUIRED, () -> {
            ship("1");
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void beforeCommit(boolean readOnly) {
                    ship("2");
                }

                @Override
                public void afterCommit() {
                    ship("3");
                }

                @Override
                public void afterCompletion(int status) {
                    in(Propagation.REQUIRED, () -> ship("4"));
                }
            });
        });
        ship("5");
        assertEquals(List.of("1", "2", "3", "4", "5"), handfast.texts("shipments"));
    }

    @Test
    void aReadOnlyTransactionSendsIfItCommits() throws Exception {
        TransactionTemplate reader = new TransactionTemplate(manager);
        reader.setReadOnly(true);
        reader.executeWithoutResult(status -> {
            ship("never");
            status.setRollbackOnly();
        });
        reader.executeWithoutResult(status -> ship("lamp"));
        assertEquals(List.of("lamp"), handfast.texts("shipments"));
    }

    @Test
    void aRequestAndASendWithoutATransactionGoAtOnce() throws Exception {
        useTemplate(false);
        jms.setReceiveTimeout(1);
        new TransactionTemplate(manager).executeWithoutResult(status -> {
            jms.sendAndReceive("shipments", session -> session.createTextMessage("request"));
            in(Propagation.NOT_SUPPORTED, () -> ship(jdbc.queryForObject("select 'apart'", String.class)));
            status.setRollbackOnly();
        });
        assertEquals(List.of("request", "apart"), handfast.texts("shipments"));
    }

    @Test
    void manySendsOfOneTransactionKeepTheirOrder() throws Exception {
        int count = System.getenv("HANDFAST_NIGHTLY") == null ? 50 : 2_000;
        List<String> orders = IntStream.range(0, count).mapToObj(Integer::toString).toList();
        in(Propagation.REQUIRED, () -> orders.forEach(this::ship));
        assertEquals(orders, handfast.texts("shipments"));
    }
}
