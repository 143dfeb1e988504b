package handfast.spring;

import handfast.Backoff;
import handfast.RefusedException;
import handfast.RequestedRollbackException;
import handfast.RetryAfterException;
import handfast.Transaction;
import handfast.jms.SessionTransaction;
import jakarta.jms.Connection;
import jakarta.jms.Destination;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.Session;
import java.time.Duration;
import java.util.function.BooleanSupplier;
import org.springframework.jms.connection.JmsResourceHolder;
import org.springframework.jms.connection.SingleConnectionFactory;
import org.springframework.jms.listener.DefaultMessageListenerContainer;
import org.springframework.jms.support.JmsUtils;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.jta.JtaTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;
import org.springframework.util.ErrorHandler;

/**
 * A container whose listener sends in the transaction of its message, and whose rollback tells the server what the
 * listener has thrown. {@link WithinContainer} adds a database.
 */
class ListenerContainer extends DefaultMessageListenerContainer {
    /** The factory's settings. The timeout is zero for none, and the interceptor and the handler may be null. */
    record Options(String factoryName, RunningCalls calls, boolean blamesConversions, Duration timeout,
        ListenerInterceptor interceptor, ErrorHandler fatalErrorHandler) { }

    private final ThreadLocal<Boolean> isDelivering = ThreadLocal.withInitial(() -> false);
    private final ThreadLocal<Backoff> backoff = ThreadLocal.withInitial(Backoff::new);
    /** The transaction of the thread's delivery, if that has failed. */
    private final ThreadLocal<SessionTransaction> failed = new ThreadLocal<>();
    private final Options options;
    private boolean isPlain;

    ListenerContainer(Options options) {
        this.options = options;
    }

    /** Leaves each send in the session that Spring picks for it, and accepts every kind of session. */
    final void makePlain() {
        isPlain = true;
    }

    boolean isAtomic() {
        return !isPlain;
    }

    /** Only a plain container may leave the end of its deliveries to Spring. */
    final boolean endsDeliveries() {
        return isSessionTransacted() && isExposeListenerSession() && getTransactionManager() == null;
    }

    @Override
    protected void validateConfiguration() {
        super.validateConfiguration();
        if (endsDeliveries()) {
            return;
        }
        String subject = "The listener of " + getDestinationDescription() + " from " + options.factoryName;
        if (!isPlain) {
            throw new IllegalStateException(subject + " cannot be atomic: " + (getTransactionManager() == null
                ? "it needs a transacted session, so do not turn sessionTransacted or exposeListenerSession off"
                : explainRefusal(getTransactionManager())));
        }
        if (options.interceptor != null || !options.timeout.isZero()) {
            throw new IllegalStateException(subject + " would run without the ListenerInterceptor and the listener "
                + "timeout. They need sessionTransacted, and no transaction manager on the factory");
        }
    }

    private static String explainRefusal(PlatformTransactionManager manager) {
        if (manager instanceof JtaTransactionManager) {
            return "JTA needs XA. Leave handfast.resource unset, and declare a ConnectionFactory bean that wraps a "
                + "HandfastXAConnectionFactory, as in \"Spring Boot and XA\" of the JMS guide";
        }
        return "its " + ClassUtils.getUserClass(manager).getSimpleName() + " is not the manager of the database in "
            + "handfast.resource, or was set on the container. Give the factory that database's manager, or none";
    }

    /** Fails at a standalone coordinator, where the consumers would retry for ever. They report any other problem. */
    @Override
    public void start() {
        try (Connection connection = createConnection(); Session session = connection.createSession()) {
            session.createBrowser(session.createQueue("dead-letter")).close();
        } catch (JMSException error) {
            if (error.getLinkedException() instanceof RefusedException refused
                    && refused.code() == RefusedException.NOT_HERE) {
                throw convertJmsAccessException(error);
            }
        }
        super.start();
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

    /** The starter looks for this frame, to tell the consumer from those of other containers. */
    @Override
    protected MessageConsumer createListenerConsumer(Session session) throws JMSException {
        return super.createListenerConsumer(session);
    }

    /**
     * The thread stays bound for the error handler, whose sends would otherwise wait for the next commit. After an
     * exception, Spring replaces the consumer and pauses by its own back-off.
     */
    @Override
    protected boolean receiveAndExecute(Object invoker, Session session, MessageConsumer consumer) throws JMSException {
        try {
            boolean hasReceived = super.receiveAndExecute(invoker, session, consumer);
            SessionTransaction last = failed.get();
            backoff.get().follow(last == null ? Backoff.Ending.DONE : last.ending(),
                last == null ? null : last.messageKey(), () -> !isRunning());
            return hasReceived;
        } finally {
            failed.remove();
            SessionTransaction.unbindThread();
        }
    }

    @Override
    protected Message receiveMessage(MessageConsumer consumer) throws JMSException {
        SessionTransaction.setTimeoutOfReceives(endsDeliveries() ? options.timeout : Duration.ZERO);
        try {
            return super.receiveMessage(consumer);
        } finally {
            SessionTransaction.setTimeoutOfReceives(Duration.ZERO);
        }
    }

    @Override
    protected final void invokeListener(Session session, Message message) throws JMSException {
        if (!endsDeliveries()) {
            super.invokeListener(session, message);
            return;
        }
        failed.set(SessionTransaction.of(message));
        run(session, message, options.timeout, () -> !isRunning());
        failed.remove();
    }

    private void run(Session session, Message message, Duration timeout, BooleanSupplier isStopping)
            throws JMSException {
        ListenerCall call = new ListenerCall(SessionTransaction.of(message), options.blamesConversions, isStopping);
        Delivery.Listener delivery =
            () -> deliver(session, call, () -> call.invoke(() -> super.invokeListener(session, message)));
        if (!isAtomic()) {
            Transaction.expectSeparateWork();
        }
        if (!isPlain) {
            call.transaction.bindThread();
        }
        isDelivering.set(true);
        try {
            options.calls.run(new CallMonitor(call, timeout, keepsMessage(call) ? this::fail : null),
                options.interceptor == null ? delivery
                    : () -> new InterceptedDelivery(delivery).run(options.interceptor, message, call));
        } catch (RuntimeException error) {
            // A failure of the rollback is a suppressed exception, and must be reported.
            if (!(RequestedRollbackException.find(error) instanceof RetryAfterException)
                    || error.getSuppressed().length > 0) {
                throw error;
            }
            logger.debug("The listener has asked for a retry", error);
        } finally {
            isDelivering.remove();
        }
    }

    /** Returns whether the message may stay locked while a listener that has timed out goes on. */
    boolean keepsMessage(ListenerCall call) {
        return call.transaction.isHeld();
    }

    /** The server is about to unlock the message, so the next one would run beside the listener that hangs (P171). */
    private void fail() {
        var error = new IllegalStateException("The listener of " + getDestinationDescription() + " still runs after "
            + "twice its timeout of " + options.timeout.toMillis() + " ms, so its container stops. Restart the "
            + "application, and give the listener's statements and requests a timeout");
        logger.error(error.getMessage());
        stop();
        if (options.fatalErrorHandler != null) {
            options.fatalErrorHandler.handleError(error);
        }
    }

    /** Calls the listener, and ends the session's transaction. */
    void deliver(Session session, ListenerCall call, Delivery.Listener listener) throws JMSException {
        try {
            listener.invoke();
        } catch (Throwable error) {
            call.rollBack(error);
            throw error;
        }
        call.transaction.sendAtOnce();
        session.commit();
    }

    /** Runs the listener on the caller's thread, with a connection of its own. */
    final class Manual implements ManualListener {
        private final Connection connection;
        private final Session session;
        private MessageConsumer consumer;

        Manual() throws JMSException {
            connection = createSharedConnection();
            session = createSession(connection);
            connection.start();
        }

        @Override
        public Destination destination() throws JMSException {
            return getDestination() == null ? resolveDestinationName(session, getDestinationName()) : getDestination();
        }

        @Override
        public void subscribe() throws JMSException {
            if (consumer == null) {
                consumer = createListenerConsumer(session);
            }
        }

        @Override
        public boolean deliverNext() throws JMSException {
            subscribe();
            Message message = consumer.receiveNoWait();
            if (message == null) {
                return false;
            }
            try {
                runExposed(message);
                session.commit();
                return true;
            } catch (Throwable error) {
                if (getErrorHandler() != null) {
                    getErrorHandler().handleError(error);
                }
                throw error;
            } finally {
                SessionTransaction.unbindThread();
            }
        }

        /** A template with the container's connection factory uses the listener's session, as when that runs. */
        private void runExposed(Message message) throws JMSException {
            if (isPlain) {
                var exposed = new JmsResourceHolder(session);
                TransactionSynchronizationManager.bindResource(obtainConnectionFactory(), exposed);
            }
            try {
                run(session, message, Duration.ZERO, () -> false);
            } finally {
                if (isPlain) {
                    TransactionSynchronizationManager.unbindResource(obtainConnectionFactory());
                }
            }
        }

        @Override
        public void close() {
            JmsUtils.closeMessageConsumer(consumer);
            JmsUtils.closeSession(session);
            JmsUtils.closeConnection(connection);
        }
    }
}
