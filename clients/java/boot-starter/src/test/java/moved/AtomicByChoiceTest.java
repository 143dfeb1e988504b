package moved;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import handfast.Child;
import handfast.junit.HandfastFixture;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.JMSException;
import jakarta.jms.Session;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionTemplate;
import shop.WithPostgres;

/** With {@code handfast.atomic-by-default=false}, only the listeners that already have a transaction are atomic. */
@SpringBootTest(classes = AtomicByChoiceTest.Application.class, properties = {"handfast.atomic-by-default=false",
    "handfast.definitions=classpath:moved.toml", "spring.profiles.active=jdbc"})
class AtomicByChoiceTest extends WithPostgres {
    private static volatile Runnable work;

    @Autowired HandfastFixture handfast;
    @Autowired JdbcTemplate jdbc;
    @Autowired JmsTemplate jms;
    @Autowired PlatformTransactionManager manager;

    @Retention(RetentionPolicy.RUNTIME)
    @Transactional
    @interface Composed { }

    interface Contract {
        @Transactional
        void inherit();
    }

    @Transactional
    static class Annotated {
        @JmsListener(destination = "class")
        void listen() {
            work.run();
        }
    }

    @EnableAutoConfiguration
    @Import(Annotated.class)
    static class Application implements Contract {
        @Bean
        static PlatformTransactionManager shop(DataSource dataSource) {
            return new DataSourceTransactionManager(dataSource);
        }

        @Bean
        static DefaultJmsListenerContainerFactory bare(ConnectionFactory jms) {
            var factory = new DefaultJmsListenerContainerFactory();
            factory.setConnectionFactory(jms);
            return factory;
        }

        @Bean
        static DefaultJmsListenerContainerFactory managed(ConnectionFactory jms, PlatformTransactionManager manager) {
            var factory = bare(jms);
            factory.setTransactionManager(manager);
            return factory;
        }

        @Bean
        static DefaultJmsListenerContainerFactory transacted(ConnectionFactory jms) {
            var factory = bare(jms);
            factory.setSessionTransacted(true);
            return factory;
        }

        @JmsListener(destination = "plain")
        @JmsListener(destination = "sharing", containerFactory = "transacted")
        @JmsListener(destination = "managed", containerFactory = "managed")
        void plain() {
            work.run();
        }

        @JmsListener(destination = "committing")
        void commit(Session session) throws JMSException {
            session.createProducer(session.createQueue("shipments")).send(session.createTextMessage("kept"));
            session.commit();
            session.createProducer(session.createQueue("shipments")).send(session.createTextMessage("undone"));
            throw new ArithmeticException("no price");
        }

        @JmsListener(destination = "method")
        @JmsListener(destination = "bare", containerFactory = "bare")
        @Transactional
        void method() {
            work.run();
        }

        @JmsListener(destination = "interface")
        @Override
        public void inherit() {
            work.run();
        }

        @JmsListener(destination = "jakarta")
        @jakarta.transaction.Transactional
        void jakarta() {
            work.run();
        }

        @JmsListener(destination = "composed")
        @Composed
        void composed() {
            work.run();
        }

        @JmsListener(destination = "named")
        @Transactional("shop")
        void named() {
            work.run();
        }

        @JmsListener(destination = "supports")
        @Transactional(propagation = Propagation.SUPPORTS)
        void supports() {
            work.run();
        }
    }

    private void book(String order, Propagation propagation, boolean commits) {
        TransactionTemplate service = new TransactionTemplate(manager);
        service.setPropagationBehavior(propagation.value());
        service.executeWithoutResult(status -> {
            jdbc.update("insert into booking values (?)", order);
            jms.convertAndSend("shipments", order);
            if (!commits) {
                status.setRollbackOnly();
            }
        });
    }

    private void failAfter(String queue, Runnable listener) {
        work = () -> {
            listener.run();
            throw new ArithmeticException("no price");
        };
        jms.convertAndSend(queue, "order");
        assertThrows(ArithmeticException.class, handfast::drain);
    }

    private void assertStored(List<String> rows, List<String> messages) throws Exception {
        assertEquals(List.of(rows, messages), List.of(DATABASE.bookings(), handfast.texts("shipments")));
    }

    @Test
    void aListenerWithATransactionIsAtomic() throws Exception {
        for (String queue : List.of("class", "interface", "jakarta", "composed", "named", "managed", "bare")) {
            failAfter(queue, () -> book("undone", Propagation.REQUIRED, true));
            work = () -> { };
            handfast.drain();
        }
        failAfter("method", () -> book("undone", Propagation.REQUIRED, true));
        assertStored(List.of(), List.of());
        work = () -> {
            book("apart", Propagation.REQUIRES_NEW, false);
            book("lamp", Propagation.REQUIRED, true);
        };
        handfast.drain();
        assertStored(List.of("lamp"), List.of("lamp"));
    }

    /** Spring Boot gives the listeners the factory inside of its cache, so the template has a session of its own. */
    @ParameterizedTest
    @ValueSource(strings = {"plain", "supports"})
    void anotherListenerCommitsAndSendsAsItGoes(String queue) throws Exception {
        failAfter(queue, () -> {
            book("desk", Propagation.REQUIRED, true);
            book("lamp", Propagation.REQUIRED, false);
            jms.convertAndSend("shipments", "sofa");
        });
        assertStored(List.of("desk"), List.of("desk", "lamp", "sofa"));
        assertEquals(List.of("order"), handfast.texts(queue));
    }

    @Test
    void aTemplateWithTheConnectionFactoryOfTheListenerSendsInItsSession() throws Exception {
        failAfter("sharing", () -> book("desk", Propagation.REQUIRED, true));
        work = () -> book("lamp", Propagation.REQUIRED, false);
        handfast.drain();
        assertStored(List.of("desk"), List.of("lamp"));
    }

    @Test
    void aListenerCanCommitItsSession() throws Exception {
        failAfter("committing", () -> { });
        assertStored(List.of(), List.of("kept"));
        assertEquals(List.of(), handfast.texts("committing"));
    }

    @Test
    void aServiceSendsAtOnceOrWithATransactedTemplateAfterItsCommit() throws Exception {
        book("desk", Propagation.REQUIRED, false);
        jms = new JmsTemplate(jms.getConnectionFactory());
        jms.setSessionTransacted(true);
        book("sofa", Propagation.REQUIRED, false);
        book("lamp", Propagation.REQUIRED, true);
        assertStored(List.of("lamp"), List.of("desk", "lamp"));
    }

    @Test
    void anExpiredMessageIsNoDeadLetter() throws Exception {
        jms = new JmsTemplate(jms.getConnectionFactory());
        jms.setExplicitQosEnabled(true);
        jms.setTimeToLive(1);
        jms.convertAndSend("shipments", "late");
        Child.eventually("it has expired", () -> handfast.client().queue("shipments").messages() == 0);
        assertEquals(List.of(), handfast.texts("dead-letter"));
    }
}
