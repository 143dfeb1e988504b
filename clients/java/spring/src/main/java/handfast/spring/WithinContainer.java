package handfast.spring;

import handfast.jms.SessionTransaction;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.Session;
import javax.sql.DataSource;
import org.springframework.jms.connection.SingleConnectionFactory;
import org.springframework.jms.listener.DefaultMessageListenerContainer;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.DefaultTransactionDefinition;

/**
 * A container that calls its listener in a Spring transaction, with the session's transaction {@code within} it. The
 * Spring transaction begins after the receive, so an idle listener holds no connection to the database.
 */
final class WithinContainer extends DefaultMessageListenerContainer {
    private final String resource;
    private final PlatformTransactionManager manager;
    private final DataSource dataSource;
    private final DefaultTransactionDefinition definition = new DefaultTransactionDefinition();
    private final ThreadLocal<Boolean> isDelivering = ThreadLocal.withInitial(() -> false);

    WithinContainer(String resource, PlatformTransactionManager manager, DataSource dataSource) {
        this.resource = resource;
        this.manager = manager;
        this.dataSource = dataSource;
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
    protected void validateConfiguration() {
        super.validateConfiguration();
        if (!isSessionTransacted() || !isExposeListenerSession() || getTransactionManager() != null) {
            throw new IllegalStateException("HandfastListenerContainerFactory needs its own transacted session; "
                + "do not set sessionTransacted, exposeListenerSession or another transactionManager");
        }
    }

    /** Spring would commit a session that it has wrapped for an ObservationRegistry as soon as the listener returns. */
    @Override
    protected boolean isSessionLocallyTransacted(Session session) {
        return !isDelivering.get() && super.isSessionLocallyTransacted(session);
    }

    /**
     * Spring Boot makes a caching factory the exception listener. It would close the sessions of all other listeners,
     * whose failures would close them again without end. The connection recovers by itself.
     */
    @Override
    protected void invokeExceptionListener(JMSException error) {
        if (!(getExceptionListener() instanceof SingleConnectionFactory)) {
            super.invokeExceptionListener(error);
        }
    }

    /** The thread stays bound for the error handler, whose sends would otherwise wait for the next commit. */
    @Override
    protected boolean receiveAndExecute(Object invoker, Session session, MessageConsumer consumer) throws JMSException {
        try {
            return super.receiveAndExecute(invoker, session, consumer);
        } finally {
            SessionTransaction.unbindThread();
        }
    }

    @Override
    protected void invokeListener(Session session, Message message) throws JMSException {
        Delivery delivery = new Delivery(session, message, new DatabaseTransaction(manager, definition, dataSource));
        isDelivering.set(true);
        try {
            delivery.run(resource, () -> super.invokeListener(session, message));
        } catch (Throwable error) {
            if (delivery.rollBack(error)) {
                throw error;
            }
            logger.warn("The transaction has committed despite an error", error);
        } finally {
            isDelivering.remove();
        }
    }
}
