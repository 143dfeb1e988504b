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
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.core.Ordered;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jms.connection.SingleConnectionFactory;
import org.springframework.jms.listener.DefaultMessageListenerContainer;
import org.springframework.jms.listener.adapter.ListenerExecutionFailedException;
import org.springframework.jms.support.JmsUtils;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.TransactionSystemException;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.ResourceTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * A container that calls its listener in a Spring transaction, with the session's transaction {@code within} it. The
 * Spring transaction begins after the receive, so an idle listener holds no connection to the database.
 */
final class WithinContainer extends DefaultMessageListenerContainer {
    /** Follows a failure that the listener has not caused, after which the message comes again at once. */
    private static final Duration PAUSE = Duration.ofSeconds(1);
    /** A chain of causes may be a cycle. */
    private static final int CAUSES_MAX = 100;
    private static final boolean HAS_HIBERNATE =
        ClassUtils.isPresent("org.hibernate.Session", WithinContainer.class.getClassLoader());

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
        Delivery delivery = new Delivery(session, message);
        isDelivering.set(true);
        try {
            delivery.run();
        } catch (Throwable error) {
            if (delivery.rollBack(error)) {
                throw error;
            }
            logger.warn("The transaction has committed despite an error", error);
        } finally {
            isDelivering.remove();
        }
    }

    /** Returns the entity manager of the current transaction, or null. A wrapper of the manager hides its resource. */
    static Object findEntityManager(PlatformTransactionManager manager) {
        Stream<Object> holders = manager instanceof ResourceTransactionManager own
            ? Stream.ofNullable(TransactionSynchronizationManager.getResource(own.getResourceFactory()))
            : TransactionSynchronizationManager.getResourceMap().values().stream();
        List<Object> found = holders.flatMap(holder -> {
            // JPA is an optional dependency.
            Method getter = ReflectionUtils.findMethod(holder.getClass(), "getEntityManager");
            return Stream.ofNullable(getter == null ? null : ReflectionUtils.invokeMethod(getter, holder));
        }).toList();
        return found.size() == 1 ? found.get(0) : null;
    }

    /** The transactions of one message. */
    private final class Delivery {
        private final Session session;
        private final Message message;
        private final SessionTransaction transaction;
        /** This and the entity manager are the listener's, also while a service has suspended its transaction. */
        private Connection connection;
        private Object entityManager;
        private HibernateHooks hibernate;
        private boolean hasReachedListener;
        private boolean hasLeftListener;
        private boolean isCommitting;
        /** The exception of the prepare or of the session's commit, without the wrappers of Spring and Hibernate. */
        private RuntimeException failure;

        Delivery(Session session, Message message) throws JMSException {
            this.session = session;
            this.message = message;
            transaction = SessionTransaction.of(message);
        }

        void run() throws JMSException {
            transaction.bindThread();
            TransactionStatus status = manager.getTransaction(definition);
            try {
                enlist();
                hasReachedListener = true;
                WithinContainer.super.invokeListener(session, message);
                hasLeftListener = true;
                commit(status);
            } catch (Throwable error) {
                hasLeftListener = true;
                if (!status.isCompleted()) {
                    try {
                        manager.rollback(status);
                    } catch (RuntimeException failed) {
                        error.addSuppressed(failed);
                    }
                }
                throw error;
            }
        }

        /** Prepares after all callbacks, so that their sends and failures count like those of the listener. */
        private void commit(TransactionStatus status) {
            checkNotRollbackOnly(status);
            Callbacks.runBeforeCommit(definition.isReadOnly());
            checkNotRollbackOnly(status);
            if (hibernate != null) {
                hibernate.beforeCommit(() -> prepare(status));
            } else {
                if (!definition.isReadOnly() && !(manager instanceof DataSourceTransactionManager)) {
                    // Another JPA provider would flush only after the prepare.
                    status.flush();
                }
                prepare(status);
            }
            isCommitting = true;
            try {
                manager.commit(status);
            } catch (RuntimeException error) {
                failure = failure == null ? error : failure;
            }
            if (failure != null) {
                throw failure;
            }
        }

        private void prepare(TransactionStatus status) {
            try {
                checkNotRollbackOnly(status);
                transaction.prepareWithin(this::isDatabaseOpen);
            } catch (RuntimeException error) {
                failure = error;
                throw error;
            }
        }

        private static void checkNotRollbackOnly(TransactionStatus status) {
            if (status.isRollbackOnly()) {
                throw new UnexpectedRollbackException("the transaction has been marked as rollback-only");
            }
        }

        private void enlist() {
            transaction.enlistWithin(resource, this::execute);
            TransactionSynchronizationManager.registerSynchronization(new CommitSession());
            entityManager = findEntityManager(manager);
            hibernate = entityManager != null && HAS_HIBERNATE ? HibernateHooks.of(entityManager) : null;
            if (hibernate != null) {
                hibernate.afterFailure(() -> {
                    // A listener that ends the transaction itself must not make its further sends durable.
                    if (hasLeftListener) {
                        transaction.sendAtOnce();
                    }
                });
            }
        }

        private void execute(String sql) throws SQLException {
            if (connection == null) {
                if (!TransactionSynchronizationManager.hasResource(dataSource)) {
                    throw new IllegalStateException("the transaction manager does not manage this DataSource; "
                        + "give HandfastListenerContainerFactory the one that it uses");
                }
                connection = DataSourceUtils.getConnection(dataSource);
                // This only counts down: the transaction keeps its connection.
                DataSourceUtils.releaseConnection(connection, dataSource);
                if (definition.isReadOnly()) {
                    // The marker row is a write. An ORM still flushes nothing.
                    connection.setReadOnly(false);
                }
            }
            try (Statement statement = connection.createStatement()) {
                DataSourceUtils.applyTransactionTimeout(statement, dataSource);
                statement.execute(sql);
            }
        }

        /** A JPA provider runs its own callbacks inside of the manager's commit, also after that of the database. */
        private boolean isDatabaseOpen() {
            return entityManager == null
                || Boolean.TRUE.equals(new BeanWrapperImpl(entityManager).getPropertyValue("transaction.active"));
        }

        /** Spring leaves the transaction open after a TransactionException from a TransactionExecutionListener. */
        private void rollBackDatabase() {
            try {
                if (entityManager != null) {
                    Object open = new BeanWrapperImpl(entityManager).getPropertyValue("transaction");
                    open.getClass().getMethod("rollback").invoke(open);
                } else {
                    connection.rollback();
                }
            } catch (ReflectiveOperationException | SQLException error) {
                logger.debug("Could not roll back after a failed commit", error);
            }
        }

        /** Follows the end of the database's transaction. Returns false if that has committed after all. */
        boolean rollBack(Throwable error) {
            transaction.sendAtOnce();
            // A dead letter is to show the exception of the listener or of the flush.
            Throwable own = error instanceof ListenerExecutionFailedException ? error.getCause()
                : error instanceof TransactionSystemException failed ? failed.getCause() : null;
            try {
                transaction.rollback(own == null ? error : own);
            } catch (CommittedException committed) {
                return false;
            } catch (HandfastException failed) {
                error.addSuppressed(failed);
            }
            if (!hasReachedListener || Stream.iterate(error, Objects::nonNull, Throwable::getCause).limit(CAUSES_MAX)
                    .anyMatch(cause -> cause instanceof HandfastException known && known.isRetryable())) {
                LockSupport.parkNanos(PAUSE.toNanos());
            }
            return true;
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
                    // The database has committed, so the other callbacks still have to run. As a JMSException, it
                    // would make the container close the sessions of all its listeners.
                    failure = JmsUtils.convertJmsAccessException(error);
                }
                transaction.sendAtOnce();
            }

            @Override
            public void afterCompletion(int status) {
                transaction.sendAtOnce();
                if (status != STATUS_COMMITTED && isCommitting && isDatabaseOpen()) {
                    rollBackDatabase();
                }
            }
        }
    }
}
