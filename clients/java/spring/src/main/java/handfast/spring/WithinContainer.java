package handfast.spring;

import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.Session;
import javax.sql.DataSource;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.DefaultTransactionDefinition;

/**
 * A container that calls its listener in a Spring transaction, with the session's transaction {@code within} it. The
 * Spring transaction begins after the receive, so an idle listener holds no connection to the database.
 */
final class WithinContainer extends ListenerContainer {
    /** Tells a listener's own transaction from those that its services begin. */
    static final String TRANSACTION_NAME = "handfast.listener";

    private final String resource;
    private final PlatformTransactionManager manager;
    private final DataSource dataSource;
    private final DefaultTransactionDefinition definition = new DefaultTransactionDefinition();

    WithinContainer(String resource, PlatformTransactionManager manager, DataSource dataSource) {
        this.resource = resource;
        this.manager = manager;
        this.dataSource = dataSource;
        definition.setName(TRANSACTION_NAME);
    }

    /** Takes the listener's settings, which Spring ignores when a method joins an existing transaction. */
    void adopt(TransactionDefinition declared) {
        definition.setIsolationLevel(declared.getIsolationLevel());
        definition.setTimeout(declared.getTimeout());
        // With SUPPORTS, a method that the listener calls would begin a transaction of its own, and may write.
        definition.setReadOnly(
            declared.isReadOnly() && declared.getPropagationBehavior() != TransactionDefinition.PROPAGATION_SUPPORTS);
    }

    @Override
    void deliver(Session session, Message message, Delivery.Listener listener) throws JMSException {
        Delivery delivery =
            new Delivery(session, message, new DatabaseTransaction(manager, definition, dataSource), this::isRunning);
        try {
            delivery.run(resource, listener);
        } catch (Throwable error) {
            if (delivery.rollBack(error, blamesConversions())) {
                throw error;
            }
            logger.warn("The transaction has committed despite an error", error);
        }
    }
}
