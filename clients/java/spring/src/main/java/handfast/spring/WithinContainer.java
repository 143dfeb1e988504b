package handfast.spring;

import handfast.CommittedException;
import handfast.HandfastException;
import handfast.jms.SessionTransaction;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.Session;
import java.lang.reflect.Method;
import java.sql.Connection;
import java.time.Duration;
import java.util.concurrent.locks.LockSupport;
import javax.sql.DataSource;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.core.Ordered;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jms.JmsException;
import org.springframework.jms.listener.DefaultMessageListenerContainer;
import org.springframework.jms.listener.adapter.ListenerExecutionFailedException;
import org.springframework.jms.support.JmsUtils;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.ResourceTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ReflectionUtils;

/**
 * A container that calls its listener in a Spring transaction, with the session's transaction {@code within} it. The
 * Spring transaction begins after the receive, so an idle listener holds no connection to the database.
 */
final class WithinContainer extends DefaultMessageListenerContainer {
    /** Follows a failure that the listener has not caused, after which the message comes again at once. */
    private static final Duration PAUSE = Duration.ofSeconds(1);

    private final String resource;
    private final PlatformTransactionManager manager;
    private final DataSource dataSource;
    private final JdbcTemplate jdbc;
    private final DefaultTransactionDefinition definition = new DefaultTransactionDefinition();
    private final ThreadLocal<Boolean> isDelivering = ThreadLocal.withInitial(() -> false);

    WithinContainer(String resource, PlatformTransactionManager manager, DataSource dataSource) {
        this.resource = resource;
        this.manager = manager;
        this.dataSource = dataSource;
        jdbc = new JdbcTemplate(dataSource);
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
        Delivery delivery = new Delivery(session, message);
        isDelivering.set(true);
        try {
            delivery.run();
        } catch (JMSException | RuntimeException | Error error) {
            if (delivery.rollBack(error)) {
                throw error;
            }
            logger.warn("The transaction has committed despite an error", error);
        } finally {
            isDelivering.remove();
        }
    }

    /** Hibernate runs its own callbacks inside of the manager's commit, before and after that of the database. */
    private boolean isDatabaseOpen() {
        Object holder = manager instanceof ResourceTransactionManager own
            ? TransactionSynchronizationManager.getResource(own.getResourceFactory()) : null;
        // JPA is no dependency of this module.
        Method getter = holder == null ? null : ReflectionUtils.findMethod(holder.getClass(), "getEntityManager");
        return getter == null || Boolean.TRUE.equals(
            new BeanWrapperImpl(ReflectionUtils.invokeMethod(getter, holder)).getPropertyValue("transaction.active"));
    }

    /** The transactions of one message. */
    private final class Delivery {
        private final Session session;
        private final Message message;
        private final SessionTransaction transaction;
        private boolean hasReachedListener;
        private JMSException failedCommit;

        Delivery(Session session, Message message) throws JMSException {
            this.session = session;
            this.message = message;
            transaction = SessionTransaction.of(message);
        }

        void run() throws JMSException {
            transaction.bindThread();
            TransactionStatus status = manager.getTransaction(definition);
            try {
                if (definition.isReadOnly()) {
                    // The marker row is a write. An ORM still flushes nothing.
                    jdbc.execute((Connection connection) -> {
                        connection.setReadOnly(false);
                        return null;
                    });
                }
                transaction.enlistWithin(resource, this::execute);
                TransactionSynchronizationManager.registerSynchronization(new CommitSession());
                hasReachedListener = true;
                WithinContainer.super.invokeListener(session, message);
                // Synchronizations of equal order run as they were registered, so those of the listener can still send.
                TransactionSynchronizationManager.registerSynchronization(new Prepare(status));
            } catch (Throwable error) {
                try {
                    manager.rollback(status);
                } catch (RuntimeException failure) {
                    error.addSuppressed(failure);
                }
                throw error;
            }
            manager.commit(status);
            if (failedCommit != null) {
                // As a JMSException, it would make the container close the sessions of all its listeners.
                throw JmsUtils.convertJmsAccessException(failedCommit);
            }
        }

        private void execute(String sql) {
            if (!TransactionSynchronizationManager.hasResource(dataSource)) {
                throw new IllegalStateException("the transaction manager does not manage this DataSource; "
                    + "give HandfastListenerContainerFactory the one that it uses");
            }
            jdbc.execute(sql);
        }

        /** Follows the end of the database's transaction. Returns false if that has committed after all. */
        boolean rollBack(Throwable error) {
            transaction.sendAtOnce();
            // A dead letter is to show the listener's own exception.
            boolean isWrapped = error instanceof ListenerExecutionFailedException && error.getCause() != null;
            try {
                transaction.rollback(isWrapped ? error.getCause() : error);
            } catch (CommittedException committed) {
                return false;
            } catch (HandfastException failure) {
                error.addSuppressed(failure);
            }
            Throwable cause = error instanceof JmsException converted ? converted.getRootCause() : error;
            if (!hasReachedListener || cause instanceof HandfastException own && own.isRetryable()) {
                LockSupport.parkNanos(PAUSE.toNanos());
            }
            return true;
        }

        /** Prepares as the last step before the database's commit. */
        private final class Prepare implements TransactionSynchronization {
            private final TransactionStatus status;

            Prepare(TransactionStatus status) {
                this.status = status;
            }

            @Override
            public void beforeCommit(boolean readOnly) {
                // JpaTransactionManager calls this also for a transaction that it is going to roll back.
                if (status.isRollbackOnly()) {
                    return;
                }
                if (!readOnly) {
                    // Hibernate would flush only after this callback, when its entity listeners can no longer send.
                    status.flush();
                }
                transaction.prepareWithin(WithinContainer.this::isDatabaseOpen);
            }
        }

        /** Ends the session's transaction first, so that the sends of other callbacks follow its messages. */
        private final class CommitSession implements TransactionSynchronization {
            @Override
            public int getOrder() {
                return Ordered.HIGHEST_PRECEDENCE;
            }

            @Override
            public void afterCommit() {
                try {
                    session.commit();
                } catch (JMSException error) {
                    // The database has committed, so the other callbacks still have to run.
                    failedCommit = error;
                }
                transaction.sendAtOnce();
            }

            @Override
            public void afterCompletion(int status) {
                transaction.sendAtOnce();
            }
        }
    }
}
