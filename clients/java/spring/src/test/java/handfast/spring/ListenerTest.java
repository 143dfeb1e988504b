package handfast.spring;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.Child;
import handfast.Handfast;
import handfast.Message;
import handfast.Received;
import handfast.SendOptions;
import handfast.TestDatabase;
import handfast.TestServer;
import handfast.jms.HandfastConnectionFactory;
import handfast.jms.Internals;
import io.micrometer.observation.ObservationRegistry;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.MessageListener;
import jakarta.jms.Session;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.PersistenceContext;
import jakarta.transaction.Status;
import jakarta.transaction.Synchronization;
import java.io.IOException;
import java.lang.reflect.Proxy;
import java.nio.channels.SocketChannel;
import java.nio.file.Path;
import java.sql.Connection;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BiConsumer;
import java.util.function.BinaryOperator;
import java.util.function.IntConsumer;
import java.util.stream.IntStream;
import javax.sql.DataSource;
import org.hibernate.FlushMode;
import org.hibernate.Interceptor;
import org.hibernate.Transaction;
import org.hibernate.engine.spi.SessionImplementor;
import org.hibernate.resource.transaction.spi.TransactionObserver;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.EnumSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.BeanUtils;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.core.env.MapPropertySource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.config.MethodJmsListenerEndpoint;
import org.springframework.jms.config.SimpleJmsListenerEndpoint;
import org.springframework.jms.connection.CachingConnectionFactory;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.jms.listener.DefaultMessageListenerContainer;
import org.springframework.jms.listener.SessionAwareMessageListener;
import org.springframework.messaging.handler.annotation.SendTo;
import org.springframework.messaging.handler.annotation.support.DefaultMessageHandlerMethodFactory;
import org.springframework.orm.jpa.EntityManagerFactoryUtils;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.vendor.EclipseLinkJpaVendorAdapter;
import org.springframework.scheduling.annotation.Async;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.TransactionTimedOutException;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.event.TransactionPhase;
import org.springframework.transaction.event.TransactionalEventListener;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** What Spring, Hibernate and their programs do to a listener's transaction, judged by rows and messages. */
@Timeout(180)
class ListenerTest {
    private static final List<String> ORDER = List.of("order");
    private static final List<String> NOTHING = List.of();
    private static final Stored DONE = new Stored(ORDER, ORDER, NOTHING);
    private static final Stored DEAD = new Stored(NOTHING, NOTHING, ORDER);
    private static final AtomicInteger DELIVERIES = new AtomicInteger();

    private static TestServer server;
    private static TestDatabase database;
    private static AnnotationConfigApplicationContext context;
    private static volatile Habit habit;

    private final Handfast hf = server.client();
    private final JdbcTemplate jdbc = new JdbcTemplate(context.getBean(DataSource.class));
    private final PlatformTransactionManager manager = context.getBean(PlatformTransactionManager.class);

    record Stored(List<String> rows, List<String> shipments, List<String> dead) { }

    record Booked(String order) { }

    /** What a listener does besides booking its order. */
    interface Habit {
        void run(EntityManager entities, Session session) throws Exception;
    }

    static class Careless {
        @PersistenceContext
        private EntityManager entities;

        @JmsListener(destination = "careless")
        @SendTo("shipments")
        @Transactional(isolation = Isolation.SERIALIZABLE)
        public String book(String order, Session session) throws Exception {
            DELIVERIES.incrementAndGet();
            entities.persist(new Shop.Booking(order));
            habit.run(entities, session);
            return order;
        }

        @TransactionalEventListener(phase = TransactionPhase.BEFORE_COMMIT)
        public void before(Booked event) {
            entities.persist(new Shop.Booking("before"));
            ship("before");
        }

        @TransactionalEventListener
        public void after(Booked event) {
            ship("after");
        }

        @TransactionalEventListener(phase = TransactionPhase.AFTER_ROLLBACK)
        public void undone(Booked event) {
            ship("undone");
        }

        @Transactional(propagation = Propagation.REQUIRES_NEW)
        public void apart(String order) { }

        @Transactional(propagation = Propagation.NESTED)
        public void nested(String order) { }

        @Transactional(noRollbackFor = IOException.class)
        public void lenient(String order) { }

        @Transactional("archive")
        public void archive(String order) { }

        @Transactional(propagation = Propagation.NOT_SUPPORTED)
        public void optOut(String order) { }

        @Async
        public void later(String order) { }

        @JmsListener(destination = "supported")
        @Transactional(propagation = Propagation.SUPPORTS, readOnly = true)
        public void callService(String order) {
            new TransactionTemplate(context.getBean(PlatformTransactionManager.class))
                .executeWithoutResult(status -> entities.persist(new Shop.Booking(order)));
            ship(order);
        }

        @JmsListener(destination = "questions")
        @SendTo("shipments")
        @Transactional(readOnly = true)
        public String answer(String question) {
            entities.persist(new Shop.Booking(question));
            // MariaDB's driver would allow this write in a read-only transaction too.
            new JdbcTemplate(context.getBean(DataSource.class)).update("insert into booking (body) values ('by hand')");
            if (DELIVERIES.incrementAndGet() == 1) {
                throw new IllegalStateException("not yet");
            }
            return question;
        }
    }

    /** Gives Hibernate an interceptor, whose exceptions it only logs. */
    static class Interception implements BeanPostProcessor, Interceptor {
        private static volatile Runnable action;

        @Override
        public Object postProcessBeforeInitialization(Object bean, String name) {
            if (bean instanceof LocalContainerEntityManagerFactoryBean factory) {
                factory.getJpaPropertyMap().put("hibernate.session_factory.interceptor", this);
            }
            return bean;
        }

        @Override
        public void beforeTransactionCompletion(Transaction transaction) {
            action.run();
        }
    }

    @BeforeAll
    static void start(@TempDir Path directory) throws Exception {
        server = new TestServer(directory);
        database = TestDatabase.postgres();
        database.column("alter table booking add unique (body) deferrable initially deferred");
        database.column("create table note as select 0 as id, text 'new' as body");
        server.addResource("shop", "--database", database.url());
        for (String queue : List.of("orders", "careless", "questions", "supported", "shipments")) {
            server.client().createQueue(queue, Map.of("max-attempts", "2", "max-abandoned", "2", "retry", "0s"));
        }
        context = new AnnotationConfigApplicationContext();
        context.getEnvironment().getPropertySources().addFirst(
            new MapPropertySource("test", Map.of("handfast.url", server.url(), "jdbc.url", database.jdbcUrl())));
        context.register(Shop.class, Shop.Orders.class, Careless.class, Interception.class);
        context.refresh();
    }

    @AfterAll
    static void stop() throws IOException {
        context.close();
        server.close();
        database.close();
    }

    @BeforeEach
    void empty() throws Exception {
        database.column("delete from booking");
        List.of("shipments", "dead-letter").forEach(hf::purgeQueue);
        DELIVERIES.set(0);
        Interception.action = () -> { };
    }

    private static void ship(String text) {
        context.getBean(JmsTemplate.class).convertAndSend("shipments", text);
    }

    private Stored storedAfter(String queue) throws Exception {
        Child.eventually(queue + " is empty", () -> hf.queue(queue).messages() == 0);
        return new Stored(database.bookings(), server.texts("shipments"), server.texts("dead-letter"));
    }

    private Stored deliver(Habit given) throws Exception {
        habit = given;
        hf.send("careless", Message.text("order"));
        return storedAfter("careless");
    }

    private Stored deliverWithFirst(Habit given) throws Exception {
        return deliver((entities, session) -> {
            if (DELIVERIES.get() == 1) {
                given.run(entities, session);
            }
        });
    }

    private void assertDeadLetter(String reason, String error) throws Exception {
        Received.DeadLetter letter = server.messages("dead-letter").get(0).deadLetter();
        assertEquals(reason, letter.reason());
        assertTrue(letter.error().contains(error), letter.error());
    }

    private static void beforeCompletion(Runnable action) {
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void beforeCompletion() {
                action.run();
            }
        });
    }

    private static void inHibernate(EntityManager entities, Runnable before, IntConsumer after) {
        entities.unwrap(SessionImplementor.class).getTransaction().registerSynchronization(new Synchronization() {
            @Override
            public void beforeCompletion() {
                before.run();
            }

            @Override
            public void afterCompletion(int status) {
                after.accept(status);
            }
        });
    }

    /** Runs after the prepare, and before the database's commit, as an observer that follows that of the container. */
    private static void afterPrepare(EntityManager entities, Runnable action) {
        TransactionObserver observer = new TransactionObserver() {
            @Override
            public void afterBegin() { }

            @Override
            public void beforeCompletion() {
                action.run();
            }

            @Override
            public void afterCompletion(boolean successful, boolean delayed) { }
        };
        inHibernate(entities,
            () -> entities.unwrap(SessionImplementor.class).getTransactionCoordinator().addObserver(observer),
            status -> { });
    }

    private void inService(Propagation propagation, Runnable action) {
        TransactionTemplate service = new TransactionTemplate(manager);
        service.setPropagationBehavior(propagation.value());
        service.executeWithoutResult(status -> action.run());
    }

    private static void shipAndRollBack() {
        try (JMSContext other = context.getBean(ConnectionFactory.class).createContext(Session.SESSION_TRANSACTED)) {
            other.createProducer().send(other.createQueue("shipments"), "never");
            other.rollback();
        }
    }

    @Test
    void theEntityManagerIsFoundBehindAWrapperOfTheManager() {
        PlatformTransactionManager wrapper = (PlatformTransactionManager) Proxy.newProxyInstance(
            getClass().getClassLoader(), new Class<?>[] {PlatformTransactionManager.class},
            (proxy, method, arguments) -> method.invoke(manager, arguments));
        new TransactionTemplate(wrapper).executeWithoutResult(
            status -> assertTrue(DatabaseTransaction.findEntityManager(wrapper) instanceof EntityManager));
    }

    @Test
    void rowsAndRepliesCommitTogetherAndARefusedFlushCountsAnAttempt() throws Exception {
        List.of("bad", "order").forEach(order -> hf.send("orders", Message.text(order)));
        assertEquals(new Stored(ORDER, ORDER, List.of("bad")), storedAfter("orders"));
        assertDeadLetter("MaxAttempts", "booking_body_check");
    }

    @Test
    void eventsSendBeforeAndAfterTheCommit() throws Exception {
        deliver((entities, session) -> context.publishEvent(new Booked("order")));
        Child.eventually("the last event has sent", () -> hf.queue("shipments").messages() == 3);
        assertEquals(new Stored(List.of("before", "order"), List.of("order", "before", "after"), NOTHING),
            storedAfter("careless"));
    }

    @Test
    void aSendAfterTheCommitOutlastsACallbackThatThrows() throws Exception {
        deliver((entities, session) ->
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void afterCommit() {
                    ship("after");
                    throw new IllegalStateException("a later step");
                }

                @Override
                public void afterCompletion(int status) {
                    ship("last");
                }
            }));
        Child.eventually("the last callback has sent", () -> hf.queue("shipments").messages() == 3);
        assertEquals(new Stored(ORDER, List.of("order", "after", "last"), NOTHING), storedAfter("careless"));
    }

    @Test
    void aSendAfterThePrepareCommitsWithTheDatabase() throws Exception {
        Stored stored = deliver((entities, session) -> afterPrepare(entities, () -> {
            inService(Propagation.REQUIRES_NEW, () -> ship("late"));
            if (DELIVERIES.get() == 1) {
                jdbc.execute("select pg_terminate_backend(pg_backend_pid())");
            }
        }));
        assertEquals(ORDER, stored.rows());
        Child.eventually("the late send has arrived", () -> hf.queue("shipments").messages() == 2);
        assertEquals(new Stored(ORDER, List.of("order", "late"), NOTHING), storedAfter("careless"));
    }

    @ParameterizedTest
    @EnumSource(names = {"REQUIRED", "REQUIRES_NEW"})
    void theCallbacksOfACommitSendOnce(Propagation propagation) throws Exception {
        deliver((entities, session) -> {
            beforeCompletion(() -> inService(propagation, () -> ship("spring")));
            inHibernate(entities, () -> {
                inService(propagation, () -> ship("hibernate"));
                if (DELIVERIES.get() == 1) {
                    throw new IllegalStateException("not yet");
                }
            }, status -> inService(propagation, () -> ship(status == Status.STATUS_COMMITTED ? "after" : "failed")));
        });
        Child.eventually("the last callback has sent", () -> hf.queue("shipments").messages() >= 5);
        assertEquals(new Stored(ORDER, List.of("failed", "order", "spring", "hibernate", "after"), NOTHING),
            storedAfter("careless"));
    }

    @Test
    void aSendThatFailsInBeforeCompletionRollsBack() throws Exception {
        AtomicInteger later = new AtomicInteger();
        assertEquals(DEAD, deliver((entities, session) -> {
            beforeCompletion(() -> context.getBean(JmsTemplate.class).convertAndSend("a;", "never"));
            beforeCompletion(later::incrementAndGet);
        }));
        assertDeadLetter("MaxAbandoned", "a;");
        assertEquals(DELIVERIES.get(), later.get());
    }

    @ParameterizedTest
    @ValueSource(strings = {"queue", "priority", "within's queue", "within's resource"})
    void aSendThatFailsInAnInterceptorRollsBack(String fault) throws Exception {
        BinaryOperator<String> name = (kind, good) -> kind.equals(fault) && DELIVERIES.get() == 1 ? "missing" : good;
        Interception.action = () -> {
            hf.within(name.apply("within's resource", "shop"), jdbc::execute,
                tx -> tx.send(name.apply("within's queue", "shipments"), Message.text("within")));
            JmsTemplate template = new JmsTemplate(context.getBean(ConnectionFactory.class));
            template.setExplicitQosEnabled(true);
            template.setPriority("priority".equals(fault) && DELIVERIES.get() == 1 ? 10 : 4);
            template.convertAndSend(name.apply("queue", "shipments"), "template");
        };
        assertEquals(new Stored(ORDER, List.of("within", "order", "template"), NOTHING),
            deliver((entities, session) -> { }));
    }

    @Test
    void aSwallowedFailureOfASendAfterThePrepareRollsBack() throws Exception {
        assertEquals(DEAD, deliver((entities, session) -> afterPrepare(entities,
            () -> assertThrows(RuntimeException.class,
                () -> context.getBean(JmsTemplate.class).convertAndSend("a;", "no")))));
        assertDeadLetter("MaxAbandoned", "a;");
    }

    @Test
    void aProgramMayCatchAFailedSendOnlyAfterTheCommit() throws Exception {
        Runnable refused = () -> assertThrows(RuntimeException.class, () -> hf.within("no", jdbc::execute, tx -> null));
        assertEquals(DONE, deliver((entities, session) -> inHibernate(entities, () -> { }, status -> refused.run())));
        empty();
        assertEquals(DONE, deliverWithFirst((entities, session) -> beforeCompletion(refused)));
        assertEquals(2, DELIVERIES.get());
    }

    /** Spring alone does not roll back after a TransactionException. */
    @ParameterizedTest
    @CsvSource({"jpa, timeout", "jpa, unexpected", "jpa, observer", "jdbc, timeout", "jdbc, unexpected",
        "jdbc, completion", "jdbc, observer"})
    void aTransactionExceptionBeforeTheCommitRollsBack(String kind, String fault) throws Exception {
        AbstractPlatformTransactionManager own = "jdbc".equals(kind) ? new JdbcTransactionManager(jdbc.getDataSource())
            : new JpaTransactionManager(context.getBean(EntityManagerFactory.class));
        BiConsumer<String, RuntimeException> failIf = (name, error) -> {
            if (name.equals(fault) && DELIVERIES.get() == 1) {
                throw error;
            }
        };
        own.addListener(new TransactionExecutionListener() {
            @Override
            public void beforeCommit(TransactionExecution transaction) {
                failIf.accept("observer", new TransactionTimedOutException("too late"));
            }
        });
        HandfastListenerContainerFactory factory = new HandfastListenerContainerFactory(
            context.getBean(ConnectionFactory.class), "shop", own, jdbc.getDataSource());
        factory.setTransactionManager(own);
        List<String> calls = new CopyOnWriteArrayList<>();
        assertEquals(DONE, deliver(factory, (message, session) -> {
            DELIVERIES.incrementAndGet();
            jdbc.update("insert into booking values ('order')");
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void beforeCommit(boolean readOnly) {
                    calls.add("commit");
                    failIf.accept("timeout", new TransactionTimedOutException("too late"));
                    failIf.accept("unexpected", new UnexpectedRollbackException("of an inner transaction"));
                }

                @Override
                public void beforeCompletion() {
                    calls.add("completion");
                    failIf.accept("completion", new TransactionTimedOutException("too late"));
                    ship("order");
                }

                @Override
                public void afterCompletion(int status) {
                    calls.add(List.of("committed", "rolled back", "unknown").get(status));
                }
            });
        }));
        String end = "observer".equals(fault) ? "unknown" : "rolled back";
        assertEquals(List.of("commit", "completion", end, "commit", "completion", "committed"), calls);
    }

    @Test
    void anEntityListenerSendsOnce() throws Exception {
        assertEquals(List.of("order", "updated"), deliver((entities, session) -> {
            Shop.Note note = entities.find(Shop.Note.class, 0);
            note.edit("early", () -> ship("updated"));
            beforeCompletion(() -> note.edit("late", () -> ship("updated")));
        }).shipments());
        assertEquals(List.of("late"), database.column("select body from note"));
    }

    @Test
    void eclipseLinkFlushesBeforeASendOutsideOfAListener() throws Exception {
        var jpa = new LocalContainerEntityManagerFactoryBean();
        jpa.setDataSource(jdbc.getDataSource());
        jpa.setJpaVendorAdapter(new EclipseLinkJpaVendorAdapter());
        jpa.setManagedTypes(PersistenceManagedTypes.of(Shop.Note.class.getName()));
        jpa.setJpaPropertyMap(Map.of("eclipselink.weaving", "false", "eclipselink.id-validation", "NULL"));
        jpa.afterPropertiesSet();
        var own = new JpaTransactionManager(jpa.getObject());
        var jms = new HandfastConnectionFactory(server.url());
        var sends = new TransactionalSends("shop", jdbc::getDataSource);
        sends.addManager(own);
        sends.addFactory(jms);
        new TransactionTemplate(own).executeWithoutResult(status -> {
            EntityManagerFactoryUtils.getTransactionalEntityManager(jpa.getObject()).find(Shop.Note.class, 0)
                .edit("linked", () -> new JmsTemplate(jms).convertAndSend("shipments", "flushed"));
            new JmsTemplate(jms).convertAndSend("shipments", "sent");
        });
        jpa.destroy();
        assertEquals(List.of("flushed", "sent"), server.texts("shipments"));
    }

    @Test
    void aManualFlushModeStoresNoEntity() throws Exception {
        assertEquals(new Stored(NOTHING, ORDER, NOTHING), deliver((entities, session) ->
            entities.unwrap(SessionImplementor.class).setHibernateFlushMode(FlushMode.MANUAL)));
    }

    /** Spring cannot translate this exception, nor that of Bean Validation. */
    @Test
    void aFailureOfTheLastFlushIsARollbackForEvents() throws Exception {
        deliver((entities, session) -> {
            context.publishEvent(new Booked("order"));
            beforeCompletion(() -> entities.find(Shop.Note.class, 0).edit("never", () -> {
                throw new ArithmeticException("no price");
            }));
        });
        assertEquals(new Stored(NOTHING, List.of("undone", "undone"), ORDER), storedAfter("careless"));
        assertDeadLetter("MaxAbandoned", "no price");
    }

    @Test
    void aSwallowedErrorInBeforeCompletionIsARollbackForLaterCallbacks() throws Exception {
        deliver((entities, session) -> {
            beforeCompletion(() -> {
                if (DELIVERIES.get() == 1) {
                    assertThrows(RuntimeException.class, () -> jdbc.execute("select 1 / 0"));
                }
            });
            inHibernate(entities, () -> { }, status -> ship(status == Status.STATUS_COMMITTED ? "stored" : "failed"));
            context.publishEvent(new Booked("order"));
        });
        Child.eventually("the last event has sent", () -> hf.queue("shipments").messages() >= 6);
        assertEquals(List.of("failed", "undone", "order", "before", "stored", "after"), server.texts("shipments"));
    }

    @Test
    void aFullQueueInACallbackOfHibernateCountsNoFailure() throws Exception {
        String full = server.queue("old");
        hf.setQueue(full, Map.of("quota-messages", "1"));
        JmsTemplate timed = new JmsTemplate(context.getBean(ConnectionFactory.class));
        timed.setDeliveryDelay(1);
        assertEquals(DONE, deliver((entities, session) -> {
            if (DELIVERIES.get() <= 2) {
                inHibernate(entities, () -> timed.convertAndSend(full, "new"), status -> { });
            }
        }));
    }

    @Test
    void theWithinOfAClientPrecedesTheSendsOfItsListener() throws Exception {
        assertEquals(List.of("within", "first", "order"), deliver((entities, session) -> {
            ship("first");
            hf.within("shop", jdbc::execute, tx -> tx.send("shipments", Message.text("within")));
        }).shipments());
    }

    @Test
    void aRequestThatIsPassedOnJoins() throws Exception {
        ConnectionFactory jms = context.getBean(ConnectionFactory.class);
        CachingConnectionFactory wrapper = new CachingConnectionFactory(jms);
        try (JMSContext requester = jms.createContext()) {
            jakarta.jms.Queue replies = requester.createTemporaryQueue();
            Stored stored = deliver((entities, session) -> {
                new JmsTemplate(wrapper).convertAndSend("shipments", "request", request -> {
                    request.setJMSReplyTo(replies);
                    return request;
                });
                if (DELIVERIES.get() == 1) {
                    throw new IOException("not yet");
                }
            });
            assertEquals(new Stored(ORDER, List.of("request", "order"), NOTHING), stored);
        }
        wrapper.destroy();
    }

    @Test
    void aFailureOfOneListenerLeavesTheConnectionOfACachingFactoryOpen() throws Exception {
        CachingConnectionFactory wrapper = new CachingConnectionFactory(context.getBean(ConnectionFactory.class));
        Session other = wrapper.createConnection().createSession(true, Session.SESSION_TRANSACTED);
        var container = (ListenerContainer) new HandfastListenerContainerFactory(wrapper).createContainer();
        container.setExceptionListener(wrapper);
        container.invokeExceptionListener(new jakarta.jms.JMSException("interrupted"));
        assertTrue(other.getTransacted());
        wrapper.destroy();
    }

    @Test
    void aLostOptimisticLockIsAConflict() throws Exception {
        assertEquals(DONE, deliver((entities, session) -> {
            if (DELIVERIES.get() < 3) {
                throw new jakarta.persistence.OptimisticLockException();
            }
        }));
    }

    @Test
    void aServiceCanWriteForAReadOnlyListenerThatOnlySupportsTransactions() throws Exception {
        hf.send("supported", Message.text("order"));
        assertEquals(DONE, storedAfter("supported"));
    }

    @Test
    void sendsAfterARollbackStay() throws Exception {
        HandfastListenerContainerFactory factory = factory(jdbc.getDataSource());
        factory.setErrorHandler(error -> ship("handler"));
        Stored stored = deliver(factory, (message, session) -> {
            if (DELIVERIES.incrementAndGet() < 3) {
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void afterCompletion(int status) {
                        ship("callback");
                    }
                });
                ship("never");
                jdbc.execute("do $$ begin raise 'conflict' using errcode = '40001'; end $$");
            }
        });
        assertEquals(List.of("callback", "handler", "callback", "handler"), stored.shipments());
    }

    private Stored deliver(HandfastListenerContainerFactory factory,
            SessionAwareMessageListener<jakarta.jms.Message> listener) throws Exception {
        SimpleJmsListenerEndpoint endpoint = new SimpleJmsListenerEndpoint();
        endpoint.setDestination(server.queue("order"));
        endpoint.setMessageListener(message -> { });
        DefaultMessageListenerContainer container = factory.createListenerContainer(endpoint);
        container.setMessageListener(listener);
        container.setReceiveTimeout(50);
        container.afterPropertiesSet();
        container.start();
        try {
            return storedAfter(endpoint.getDestination());
        } finally {
            container.shutdown();
        }
    }

    /** Sends the numbers from 0 at once, so that the listener never waits for the next. */
    private List<String> sendBacklog(int count) {
        List<String> orders = IntStream.range(0, count).mapToObj(Integer::toString).toList();
        hf.send("careless", orders.stream().map(Message::text).toList(), SendOptions.DEFAULT);
        return orders;
    }

    @Test
    void aListenerGoesOnForUpTo64MessagesWhileTheServerCannotConclude() throws Exception {
        // As in Spring Boot, the template has a session of its own, for which it registers a callback.
        CachingConnectionFactory wrapper = new CachingConnectionFactory(context.getBean(ConnectionFactory.class));
        String notices = server.queue();
        habit = (entities, session) -> new JmsTemplate(wrapper).convertAndSend(notices, "booked");
        database.column("""
            create function pause() returns trigger language plpgsql
                as 'begin perform pg_advisory_xact_lock_shared(1); return null; end';
            create trigger pause before update on handfast_outcome execute function pause()""");
        List<String> orders;
        try (Connection blocker = database.connect()) {
            blocker.createStatement().execute("select pg_advisory_lock(1)");
            orders = sendBacklog(70);
            Child.eventually("the listener has gone on", () -> database.bookings().size() >= 2);
            assertFalse(Child.within(1_000, () -> DELIVERIES.get() > 64 + 1));
            assertEquals(0, hf.queue("shipments").messages());
        } finally {
            database.column("drop function pause cascade");
        }
        assertEquals(orders, storedAfter("careless").shipments());
        assertEquals(orders.size(), DELIVERIES.get());
        wrapper.destroy();
    }

    @Test
    void aBacklogKeepsItsOrderOverFailuresAndSendsThatStayApart() throws Exception {
        JmsTemplate apart = new JmsTemplate(new HandfastConnectionFactory(server.url()));
        habit = (entities, session) -> {
            switch (DELIVERIES.get()) {
                case 3 -> throw new IOException("not yet");
                case 6 -> apart.convertAndSend("shipments", "apart");
                case 8 -> Internals.socket(session).shutdownInput().shutdownOutput();
                default -> { }
            }
        };
        List<String> orders = sendBacklog(8);
        assertEquals(new Stored(orders, List.of("0", "1", "2", "3", "apart", "4", "5", "6", "7"), NOTHING),
            storedAfter("careless"));
    }

    @Test
    void theServerDoesNotBelieveAReportAheadAndNoLaterCommitOvertakesIt() throws Exception {
        String queue = server.queue("undone", "stored");
        hf.setQueue(queue, Map.of("retry", "30s"));
        handfast.Transaction tx = hf.begin();
        try (Connection db = database.connect()) {
            db.setAutoCommit(false);
            for (String end : List.of("rollback", "commit")) {
                tx.sendWithCommit("shipments", Message.text(tx.receive(queue, Duration.ZERO).text()));
                tx.within("shop", db.createStatement()::execute, () -> { });
                db.createStatement().execute(end);
                tx = tx.commitAndBegin();
            }
        }
        tx.sendWithCommit("shipments", Message.text("last"));
        tx.commit();
        assertEquals(List.of("stored", "last"), server.texts("shipments"));
        assertEquals(List.of("undone"), server.texts(queue));
    }

    @Test
    void theOptionToPrefetchLeavesAListenerAtomic() throws Exception {
        HandfastConnectionFactory jms = new HandfastConnectionFactory(server.url());
        jms.setPrefetch(1);
        List<String> later = List.of("1", "2", "3");
        var factory = new HandfastListenerContainerFactory(jms, "shop", manager, jdbc.getDataSource());
        Stored stored = deliver(factory, (message, session) -> {
            if (DELIVERIES.incrementAndGet() == 1) {
                String own = ((jakarta.jms.Queue) message.getJMSDestination()).getQueueName();
                later.forEach(text -> hf.send(own, Message.text(text)));
            } else {
                jdbc.update("insert into booking values (?)", message.getBody(String.class));
            }
        });
        assertEquals(new Stored(later, NOTHING, NOTHING), stored);
        assertEquals(4, DELIVERIES.get());
    }

    @Test
    void anObservedListenerCommitsAndItsSendsAreObserved() throws Exception {
        List<String> observed = new CopyOnWriteArrayList<>();
        ObservationRegistry registry = ObservationRegistry.create();
        registry.observationConfig().observationHandler(each -> true)
            .observationPredicate((name, each) -> observed.add(name));
        HandfastListenerContainerFactory factory = factory(jdbc.getDataSource());
        factory.setObservationRegistry(registry);
        assertEquals(DONE, deliver(factory, (message, session) -> {
            jdbc.update("insert into booking values ('order')");
            session.createProducer(session.createQueue("shipments")).send(session.createTextMessage("order"));
        }));
        assertTrue(observed.containsAll(List.of("jms.message.process", "jms.message.publish")), observed.toString());
    }

    @Test
    void aSessionThatRollsBackItsSendsRollsBackTheListener() throws Exception {
        assertEquals(DEAD, deliver((entities, session) -> shipAndRollBack()));
        assertDeadLetter("MaxAbandoned", "a second HandfastConnectionFactory");
        empty();
        assertEquals(DEAD, deliver((entities, session) -> beforeCompletion(ListenerTest::shipAndRollBack)));
        empty();
        assertEquals(DEAD, deliver((entities, session) -> afterPrepare(entities, ListenerTest::shipAndRollBack)));
    }

    @Test
    void requestsOtherFactoriesAndSessionsThatHaveReceivedSendApart() throws Exception {
        String source = server.queue("moved");
        ConnectionFactory jms = context.getBean(ConnectionFactory.class);
        JMSContext other = jms.createContext(Session.SESSION_TRANSACTED);
        String text = other.createConsumer(other.createQueue(source)).receiveBody(String.class);
        Stored stored = deliverWithFirst((entities, session) -> {
            JmsTemplate template = new JmsTemplate(jms);
            template.setReceiveTimeout(1);
            template.sendAndReceive("shipments", own -> own.createTextMessage("request"));
            new JmsTemplate(new HandfastConnectionFactory(server.url())).convertAndSend("shipments", "second");
            try (other) {
                other.createProducer().send(other.createQueue("shipments"), text);
                other.commit();
            }
            throw new IOException("not yet");
        });
        assertEquals(List.of("request", "second", "moved", "order"), stored.shipments());
    }

    @Test
    void aNewTransactionCommitsItsRowsApartAndLeavesItsSendsToTheListener() throws Exception {
        assertEquals(new Stored(List.of("inner", "order"), ORDER, NOTHING), deliverWithFirst((entities, session) -> {
            inService(Propagation.REQUIRES_NEW, () -> {
                jdbc.update("insert into booking values ('inner')");
                ship("never");
            });
            throw new IOException("not yet");
        }));
    }

    @Test
    void aReadOnlyListenerFlushesNoEntityAndStaysAtomic() throws Exception {
        hf.send("questions", Message.text("order"));
        assertEquals(new Stored(List.of("by hand"), List.of("order"), NOTHING), storedAfter("questions"));
    }

    @Test
    void theListenersIsolationLevelApplies() throws Exception {
        Stored stored =
            deliver((entities, session) -> ship(jdbc.queryForObject("show transaction_isolation", String.class)));
        assertEquals(List.of("serializable", "order"), stored.shipments());
    }

    @Test
    void aRollbackInTheListenerDeadLettersAtOnce() throws Exception {
        assertEquals(DEAD, deliver((entities, session) -> jdbc.execute("rollback")));
        assertDeadLetter("Rejected", "has ended in the body");
    }

    @Test
    void aSavepointUndoesRowsAndSends() throws Exception {
        assertEquals(new Stored(ORDER, List.of("stays", "order"), NOTHING), deliver((entities, session) -> {
            ship("stays");
            jdbc.execute("savepoint s; insert into booking values ('undone')");
            ship("undone");
            hf.within("shop", jdbc::execute, tx -> tx.send("shipments", Message.text("undone")));
            jdbc.execute("rollback to savepoint s");
        }));
    }

    @Test
    void aSavepointThatHasReceivedRollsBackTheDelivery() throws Exception {
        String source = server.queue("stays");
        DataSource pool = jdbc.getDataSource();
        PlatformTransactionManager own = ObservedManagers.observe(new JdbcTransactionManager(pool));
        TransactionTemplate nested = new TransactionTemplate(own);
        nested.setPropagationBehavior(Propagation.NESTED.value());
        var factory = new HandfastListenerContainerFactory(context.getBean(ConnectionFactory.class), "shop", own, pool);
        assertEquals(DONE, deliver(factory, (message, session) -> {
            jdbc.update("insert into booking values ('order')");
            ship("order");
            if (DELIVERIES.incrementAndGet() == 1) {
                nested.executeWithoutResult(status -> {
                    assertDoesNotThrow(() -> session.createConsumer(session.createQueue(source)).receive());
                    status.setRollbackOnly();
                });
            }
        }));
        assertEquals(List.of(2, List.of("stays")), List.of(DELIVERIES.get(), server.texts(source)));
    }

    @Test
    void aSessionCannotEndApartBeforeTheFirstUseOfTheDatabase() throws Exception {
        assertEquals(DONE, deliver(factory(jdbc.getDataSource()), (message, session) -> {
            assertThrows(JMSException.class, session::commit);
            if (DELIVERIES.incrementAndGet() == 1) {
                session.rollback();
            }
            jdbc.update("insert into booking values ('order')");
            ship("order");
        }));
    }

    @Test
    void aListenerThatRecoversItsSessionGetsItsMessageAgain() throws Exception {
        assertEquals(DONE, deliverWithFirst((entities, session) -> assertDoesNotThrow(session::recover)));
        assertEquals(2, DELIVERIES.get());
    }

    @Test
    void aCommitOfTheSessionInTheListenerIsRefusedWithTheRemedy() throws Exception {
        assertEquals(DONE, deliverWithFirst((entities, session) -> assertThrows(JMSException.class, session::commit)));
        empty();
        assertEquals(DEAD, deliver((entities, session) -> session.commit()));
        assertDeadLetter("MaxAbandoned", "remove the call");
    }

    @ParameterizedTest
    @CsvSource({"false, false, 2", "true, false, 1", "true, true, 2"})
    void messagesFollowTheDatabaseIfTheConnectionToTheServerIsLost(boolean prepared, boolean commitFails,
            int deliveries) throws Exception {
        AtomicInteger losses = new AtomicInteger();
        assertEquals(DONE, deliverWithFirst((entities, session) -> {
            SocketChannel socket = Internals.socket(session);
            Runnable disconnect = () -> {
                assertDoesNotThrow(() -> socket.shutdownInput().shutdownOutput());
                losses.incrementAndGet();
            };
            if (commitFails) {
                jdbc.update("insert into booking values ('order')");
            }
            if (prepared) {
                afterPrepare(entities, disconnect);
            } else {
                beforeCompletion(disconnect);
            }
        }));
        assertEquals(List.of(1, deliveries), List.of(losses.get(), DELIVERIES.get()));
    }

    @Test
    void aDataSourceOfAnotherManagerReachesNoListenerAndCountsNothing() throws Exception {
        BlockingQueue<Throwable> errors = new LinkedBlockingQueue<>();
        HandfastListenerContainerFactory factory = factory(new DriverManagerDataSource(database.jdbcUrl()));
        factory.setTransactionManager(manager);
        SimpleJmsListenerEndpoint endpoint = new SimpleJmsListenerEndpoint();
        endpoint.setDestination(server.queue("order"));
        endpoint.setMessageListener((MessageListener) message -> DELIVERIES.incrementAndGet());
        DefaultMessageListenerContainer container = factory.createListenerContainer(endpoint);
        // A message that arrives during the stop would be rolled back, and count as abandoned.
        container.setErrorHandler(error -> container.stop(() -> errors.add(error)));
        container.afterPropertiesSet();
        container.start();
        assertTrue(errors.take().getMessage().contains("does not manage this DataSource"));
        container.shutdown();
        Received order = server.messages(endpoint.getDestination()).get(0);
        assertEquals(List.of(0, 0, 0), List.of(DELIVERIES.get(), order.attempts(), order.abandoned()));
    }

    @Test
    void settingsThatCannotBeHonouredAreRefused() {
        HandfastListenerContainerFactory factory = factory(jdbc.getDataSource());
        factory.setBeanFactory(context.getBeanFactory());
        assertRefused(factory, "apart", "propagation");
        assertRefused(factory, "archive", "another manager");
        assertRefused(factory, "later", "@Async");
        factory.setSessionTransacted(false);
        assertRefused(factory, "answer", "a transacted session");
        factory.setAtomicByDefault(false);
        assertRefused(factory, "nested", "propagation");
        assertRefused(factory, "lenient", "noRollbackFor");

        var unobserved = new HandfastListenerContainerFactory(context.getBean(ConnectionFactory.class), "shop",
            new JdbcTransactionManager(jdbc.getDataSource()), jdbc.getDataSource());
        assertRefused(unobserved, "callService", "would ignore the settings");
        assertRefused(unobserved, "optOut", "its first tenant");
    }

    private static void assertRefused(HandfastListenerContainerFactory factory, String method, String words) {
        DefaultMessageHandlerMethodFactory methods = new DefaultMessageHandlerMethodFactory();
        methods.afterPropertiesSet();
        MethodJmsListenerEndpoint endpoint = new MethodJmsListenerEndpoint();
        endpoint.setDestination("orders");
        endpoint.setMessageHandlerMethodFactory(methods);
        endpoint.setBean(context.getBean(Careless.class));
        endpoint.setMethod(BeanUtils.findMethod(Careless.class, method, String.class));
        String text = assertThrows(IllegalStateException.class,
            () -> factory.createListenerContainer(endpoint).afterPropertiesSet()).getMessage();
        assertTrue(text.contains(words), text);
    }

    private HandfastListenerContainerFactory factory(DataSource dataSource) {
        ConnectionFactory jms = context.getBean(ConnectionFactory.class);
        return new HandfastListenerContainerFactory(jms, "shop", manager, dataSource);
    }

    /** The JMS guide quotes these lines. */
    @Test
    void aTransactionOutsideOfAListenerSendsIfItCommits() throws Exception {
        for (String order : List.of("never", "order")) {
            new TransactionTemplate(manager).executeWithoutResult(status -> {
                hf.within("shop", jdbc::execute, tx -> tx.send("orders", Message.text(order)));
                if ("never".equals(order)) {
                    status.setRollbackOnly();
                }
            });
        }
        Child.eventually("the order is shipped", () -> hf.queue("shipments").messages() > 0);
        assertEquals(DONE, storedAfter("orders"));
    }
}
