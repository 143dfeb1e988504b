package shop;

import handfast.jms.HandfastXAConnectionFactory;
import io.quarkus.logging.Log;
import io.quarkus.runtime.Shutdown;
import io.quarkus.runtime.Startup;
import jakarta.enterprise.inject.Produces;
import jakarta.inject.Inject;
import jakarta.inject.Singleton;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.transaction.TransactionManager;
import jakarta.transaction.Transactional;
import java.sql.SQLException;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import javax.sql.DataSource;
import org.jboss.narayana.jta.jms.JmsXAResourceRecoveryHelper;
import org.jboss.tm.XAResourceRecoveryRegistry;
import org.messaginghub.pooled.jms.JmsPoolXAConnectionFactory;

@Singleton
public class Orders {
    private final ScheduledExecutorService consumer = Executors.newSingleThreadScheduledExecutor();
    @Inject
    ConnectionFactory jms;
    @Inject
    DataSource shop;

    @Produces
    @Singleton
    static ConnectionFactory handfast(TransactionManager manager, XAResourceRecoveryRegistry recovery) {
        var factory = new HandfastXAConnectionFactory();
        recovery.addXAResourceRecovery(new JmsXAResourceRecoveryHelper(factory)::getXAResources);
        var pool = new JmsPoolXAConnectionFactory();
        pool.setConnectionFactory(factory);
        pool.setTransactionManager(manager);
        return pool;
    }

    @Transactional(rollbackOn = Exception.class)
    void bookNext() throws JMSException, SQLException {
        try (var context = jms.createContext(); var orders = context.createConsumer(context.createQueue("orders"))) {
            Message message = orders.receive(5000);
            if (message == null) {
                return;
            }
            String order = message.getBody(String.class);
            context.createProducer().send(context.createQueue("shipments"), order);
            try (var database = shop.getConnection();
                    var insert = database.prepareStatement("insert into booking (body) values (?)")) {
                insert.setString(1, order);
                insert.executeUpdate();
            }
        }
    }

    @Startup
    void start() {
        consumer.scheduleWithFixedDelay(() -> {
            try {
                while (!consumer.isShutdown()) {
                    bookNext();
                }
            } catch (Throwable error) {
                Log.warn("cannot book an order; trying again in a second", error);
            }
        }, 0, 1, TimeUnit.SECONDS);
    }

    @Shutdown
    void stop() throws InterruptedException {
        consumer.shutdown();
        consumer.awaitTermination(1, TimeUnit.MINUTES);
    }
}
