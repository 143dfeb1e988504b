package handfast.acceptance;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.arjuna.ats.arjuna.common.ObjectStoreEnvironmentBean;
import com.arjuna.ats.arjuna.common.arjPropertyManager;
import com.arjuna.common.internal.util.propertyservice.BeanPopulator;
import handfast.Child;
import handfast.TestServer;
import handfast.jms.HandfastXAConnectionFactory;
import jakarta.jms.Connection;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageProducer;
import jakarta.jms.Session;
import jakarta.transaction.Status;
import jakarta.transaction.TransactionManager;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.messaginghub.pooled.jms.JmsPoolXAConnectionFactory;
import org.springframework.jms.JmsException;
import org.springframework.jms.core.JmsTemplate;

/** The guide's XA pool, with Narayana. It lends XA sessions also outside of a transaction. */
@Timeout(180)
class XaPoolTest {
    private static TestServer server;
    private static TransactionManager manager;

    private final JmsPoolXAConnectionFactory pool = new JmsPoolXAConnectionFactory();
    private final JmsTemplate template = new JmsTemplate(pool);
    private final String shipments = server.queue();

    @BeforeAll
    static void start(@TempDir Path directory) throws Exception {
        server = new TestServer(directory);
        for (String store : Arrays.asList(null, "communicationStore", "stateStore")) {
            BeanPopulator.getNamedInstance(ObjectStoreEnvironmentBean.class, store)
                    .setObjectStoreDir(directory.resolve("narayana").toString());
        }
        arjPropertyManager.getCoordinatorEnvironmentBean().setTransactionStatusManagerEnable(false);
        manager = com.arjuna.ats.jta.TransactionManager.transactionManager();
    }

    @AfterAll
    static void stop() {
        server.close();
    }

    @BeforeEach
    void openPool() {
        pool.setConnectionFactory(new HandfastXAConnectionFactory(server.url()));
        pool.setTransactionManager(manager);
    }

    @AfterEach
    void closePool() {
        pool.stop();
    }

    @Test
    void aTransactedTemplateCannotReceiveWithoutATransaction() throws Exception {
        template.setSessionTransacted(true);
        template.convertAndSend(shipments, "kept");
        assertThrows(JmsException.class, () -> template.receive(shipments));
        assertEquals(List.of("kept"), server.texts(shipments));
    }

    @Test
    void aTimeoutRefusesTheBorrowerOfASessionButNotTheNextOne() throws Exception {
        manager.setTransactionTimeout(1);
        manager.begin();
        try (Connection connection = pool.createConnection()) {
            Session session = connection.createSession();
            MessageProducer producer = session.createProducer(session.createQueue(shipments));
            Message late = session.createTextMessage("late");
            Child.eventually("the manager rolls back", () -> manager.getStatus() == Status.STATUS_ROLLEDBACK);
            CompletableFuture.runAsync(() -> assertThrows(JMSException.class, () -> producer.send(late))).get();
        } finally {
            manager.rollback();
        }
        template.convertAndSend(shipments, "next");
        assertEquals(List.of("next"), server.texts(shipments));
    }
}
