package handfast.spring;

import static handfast.TestHistory.setting;
import static handfast.TestHistory.told;
import static handfast.TestHistory.value;
import static java.nio.charset.StandardCharsets.UTF_8;

import handfast.Handfast;
import handfast.HandfastException;
import handfast.TestDatabase;
import handfast.TestHistory;
import handfast.jms.Internals;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.JMSException;
import jakarta.jms.TextMessage;
import jakarta.persistence.EntityManager;
import jakarta.persistence.PersistenceContext;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** The listener with JPA that {@code handfast crash-test --program} runs, kills and checks. It needs PostgreSQL. */
public class CrashWorker {
    private static final AtomicInteger WORKERS = new AtomicInteger();
    private static final ThreadLocal<TestHistory> HISTORY =
        ThreadLocal.withInitial(() -> new TestHistory(WORKERS.incrementAndGet()));

    @PersistenceContext
    private EntityManager entities;
    @Autowired
    private JmsTemplate jms;

    public static void main(String[] arguments) throws InterruptedException {
        System.setProperty("handfast.url", System.getenv("HANDFAST_SERVER"));
        System.setProperty("jdbc.url", TestDatabase.jdbcUrl(setting("database")));
        System.setProperty("workers", setting("workers"));
        AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext();
        context.register(Shop.class, CrashWorker.class);
        context.registerBean("ledger", HandfastListenerContainerFactory.class,
            () -> new HandfastListenerContainerFactory(context.getBean(ConnectionFactory.class), "ledger",
                context.getBean(PlatformTransactionManager.class), context.getBean(DataSource.class)));
        context.refresh();
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            context.close();
            Runtime.getRuntime().halt(0);
        }));
        // The test sends its first order after the first line of the history.
        new TestHistory(0).tell("invoke", "receive", null, "queue", "orders", "message", null);
        Handfast hf = Handfast.connect();
        while (!TestHistory.SETTINGS.get("until_empty").getAsBoolean() || !isEmpty(hf)) {
            Thread.sleep(500);
        }
        System.exit(0);
    }

    private static boolean isEmpty(Handfast hf) {
        try {
            return hf.queue("orders").messages() == 0;
        } catch (HandfastException away) {
            return false;
        }
    }

    @JmsListener(destination = "orders", containerFactory = "ledger", concurrency = "${workers}-${workers}")
    @Transactional
    public void book(TextMessage order) throws JMSException, ReflectiveOperationException {
        TestHistory history = HISTORY.get();
        String id = Internals.transactionId(order);
        String key = new String(order.getJMSCorrelationIDAsBytes(), UTF_8);
        String text = order.getText();
        history.tell("invoke", "receive", null, "queue", "orders", "message", null);
        history.tell("ok", "begin", id);
        history.tell("ok", "receive", id, "queue", "orders", "message", told(key, text.getBytes(UTF_8), null));
        TransactionSynchronizationManager.registerSynchronization(new Recorder(history, id));

        Map<String, String> row = Map.of("key", key, "by", id);
        history.tell("invoke", "write", id, "resource", "ledger", "row", row);
        insert(setting("table") + " (message, transaction_id)", key, id);
        insert(setting("orders") + " (id, amount)", value(text, "id"), value(text, "amount"));
        history.tell("ok", "write", id, "resource", "ledger", "row", row);

        Map<String, Object> shipment = told(key, text.getBytes(UTF_8), id);
        history.tell("invoke", "send", id, "queue", "shipments", "message", shipment);
        jms.convertAndSend("shipments", text, message -> {
            message.setJMSCorrelationID(order.getJMSCorrelationID());
            Internals.setReservedHeader(message, TestHistory.SENT_BY, id);
            return message;
        });
        history.tell("ok", "send", id, "queue", "shipments", "message", shipment);
    }

    private void insert(String into, Object first, Object second) {
        entities.createNativeQuery("insert into " + into + " values (?1, ?2)")
            .setParameter(1, first).setParameter(2, second).executeUpdate();
    }

    /** Records the end of a transaction. Spring reports a commit whose response was lost as a rollback. */
    private static final class Recorder implements TransactionSynchronization {
        private final TestHistory history;
        private final String id;
        private boolean commits;

        Recorder(TestHistory history, String id) {
            this.history = history;
            this.id = id;
        }

        @Override
        public void beforeCommit(boolean readOnly) {
            commits = true;
            history.tell("invoke", "commit", id);
        }

        @Override
        public void afterCompletion(int status) {
            if (commits) {
                history.tell(status == STATUS_COMMITTED ? "ok" : "unknown", "commit", id);
            } else {
                history.tell("invoke", "rollback", id);
            }
        }
    }
}
