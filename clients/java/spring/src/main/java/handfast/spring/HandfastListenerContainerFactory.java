package handfast.spring;

import jakarta.jms.ConnectionFactory;
import java.lang.reflect.Method;
import java.time.Duration;
import java.util.Objects;
import javax.sql.DataSource;
import org.springframework.aop.support.AopUtils;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.BeanFactoryAware;
import org.springframework.beans.factory.BeanNameAware;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.context.SmartLifecycle;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;
import org.springframework.jms.config.JmsListenerEndpoint;
import org.springframework.jms.config.MethodJmsListenerEndpoint;
import org.springframework.jms.listener.DefaultMessageListenerContainer;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.AnnotationTransactionAttributeSource;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.util.ErrorHandler;

/**
 * Creates listener containers whose receives and sends commit together with a database, without JTA. Each call of a
 * listener runs in a transaction of the given manager, which {@code @Transactional} methods join. So do
 * {@code @SendTo}, and a {@code JmsTemplate} with the same connection factory, however that is wrapped.
 *
 * <p>The transaction has the isolation level, the timeout and the {@code readOnly} of the listener method's
 * {@code @Transactional}. Every exception of the listener rolls it back. A {@link handfast.RejectException} or
 * {@link handfast.RetryAfterException} also decides what becomes of the message. A listener with the
 * propagation {@code NOT_SUPPORTED} gets no transaction at the database, and each message at least once.
 *
 * <p>As a bean, the factory {@linkplain ListenerCall cancels} the listeners that outlast their phase of a shutdown.
 */
public class HandfastListenerContainerFactory extends DefaultJmsListenerContainerFactory
        implements SmartLifecycle, BeanNameAware, BeanFactoryAware {
    private static final Duration TIMEOUT_MIN = Duration.ofSeconds(1);
    private static final Duration TIMEOUT_MAX = Duration.ofHours(24);

    private final ConnectionFactory jms;
    private final String resource;
    private final PlatformTransactionManager manager;
    private final DataSource dataSource;
    private final RunningCalls calls = new RunningCalls();
    private String name = "a HandfastListenerContainerFactory";
    private ListableBeanFactory beans;
    private Boolean atomicByDefault;
    private boolean blamesConversions;
    private Boolean detachEntities;
    private Duration listenerTimeout;
    private ListenerInterceptor interceptor;
    private ErrorHandler fatalErrorHandler;
    private volatile boolean isRunning;

    /** Creates a factory for listeners without a database, whose receives and sends commit together. */
    @SuppressWarnings("this-escape")
    public HandfastListenerContainerFactory(ConnectionFactory connectionFactory) {
        jms = connectionFactory;
        resource = null;
        manager = null;
        dataSource = null;
        super.setConnectionFactory(Objects.requireNonNull(connectionFactory, "connectionFactory"));
        super.setSessionTransacted(true);
    }

    /**
     * Creates a factory for one database.
     *
     * @param connectionFactory a {@code HandfastConnectionFactory}, or a pool of its connections
     * @param resource the name under which the database is registered
     * @param transactionManager the database's own manager, such as a {@code JpaTransactionManager}
     * @param dataSource the data source of that manager
     */
    @SuppressWarnings("this-escape")
    public HandfastListenerContainerFactory(ConnectionFactory connectionFactory, String resource,
            PlatformTransactionManager transactionManager, DataSource dataSource) {
        jms = connectionFactory;
        this.resource = Objects.requireNonNull(resource, "resource");
        this.manager = Objects.requireNonNull(transactionManager, "transactionManager");
        this.dataSource = Objects.requireNonNull(dataSource, "dataSource");
        super.setConnectionFactory(Objects.requireNonNull(connectionFactory, "connectionFactory"));
        super.setSessionTransacted(true);
    }

    @Override
    public void setBeanName(String value) {
        name = "the bean " + value;
    }

    @Override
    public void setBeanFactory(BeanFactory value) {
        beans = value instanceof ListableBeanFactory listable ? listable : null;
    }

    /**
     * With false, a listener is atomic only if it has a transaction of the database with any provider: by its
     * {@code @Transactional}, or by {@link #setTransactionManager}. The others receive and send as in Spring's own
     * container. Null, the default, means true, and the starter replaces it by its property.
     */
    public void setAtomicByDefault(Boolean value) {
        atomicByDefault = value;
    }

    public Boolean getAtomicByDefault() {
        return atomicByDefault;
    }

    /**
     * With true, a message from which Spring cannot build the listener's arguments counts towards its queue's
     * {@code max-attempts} instead of {@code max-abandoned}. The default is false, and the starter sets true.
     */
    public void setBlamesConversions(boolean value) {
        blamesConversions = value;
    }

    /**
     * JPA flushes and clears around each outermost service of a listener without {@code @Transactional}. With false,
     * entities stay managed, and may be stale. Null, the default, means true, and the starter replaces it by its
     * property.
     */
    public void setDetachEntities(Boolean value) {
        detachEntities = value;
    }

    public Boolean getDetachEntities() {
        return detachEntities;
    }

    /**
     * Sets the time after which a listener is {@linkplain ListenerCall cancelled}, and its message counts a failure.
     * With null, the default, a listener loses its message after 24 hours.
     */
    public void setListenerTimeout(Duration value) {
        if (value != null && (value.compareTo(TIMEOUT_MIN) < 0 || value.compareTo(TIMEOUT_MAX) > 0)) {
            throw new IllegalArgumentException(
                "the listener timeout must be from 1 second to 24 hours, but is " + value.toMillis() + " ms");
        }
        listenerTimeout = value;
    }

    public Duration getListenerTimeout() {
        return listenerTimeout;
    }

    public void setListenerInterceptor(ListenerInterceptor value) {
        interceptor = value;
    }

    public ListenerInterceptor getListenerInterceptor() {
        return interceptor;
    }

    /**
     * Sets what is called when a container has stopped because its listener has outlasted a second timeout. Only the
     * end of the process ends that listener, so the starter's default sets the liveness state to {@code BROKEN}.
     */
    public void setFatalErrorHandler(ErrorHandler value) {
        fatalErrorHandler = value;
    }

    public ErrorHandler getFatalErrorHandler() {
        return fatalErrorHandler;
    }

    @Override
    public void start() {
        isRunning = true;
    }

    @Override
    public void stop() {
        isRunning = false;
        calls.cancelStopping();
    }

    @Override
    public boolean isRunning() {
        return isRunning;
    }

    /** The factory stops right after the containers, while their connections are open. */
    @Override
    public int getPhase() {
        return DEFAULT_PHASE - 1;
    }

    /**
     * Creates a container for a bean of its own, or for a framework such as Camel. It has only the settings that
     * this class declares, and the caller sets its destination and listener.
     */
    public DefaultMessageListenerContainer createContainer() {
        DefaultMessageListenerContainer container = createContainerInstance();
        container.setConnectionFactory(jms);
        container.setSessionTransacted(true);
        return container;
    }

    @Override
    protected final DefaultMessageListenerContainer createContainerInstance() {
        var options = new ListenerContainer.Options(name, calls, blamesConversions,
            Objects.requireNonNullElse(listenerTimeout, Duration.ZERO), interceptor, fatalErrorHandler);
        return resource == null ? new ListenerContainer(options)
            : new WithinContainer(options,
                new ListenerSettings(resource, manager, dataSource, !Boolean.FALSE.equals(detachEntities)));
    }

    @Override
    public DefaultMessageListenerContainer createListenerContainer(JmsListenerEndpoint endpoint) {
        var container = (ListenerContainer) super.createListenerContainer(endpoint);
        boolean isAtomicByDefault = !Boolean.FALSE.equals(atomicByDefault);
        if (container instanceof WithinContainer within && endpoint instanceof MethodJmsListenerEndpoint listener) {
            Method method = listener.getMostSpecificMethod();
            TransactionAttribute declared = new AnnotationTransactionAttributeSource(false)
                .getTransactionAttribute(method, AopUtils.getTargetClass(listener.getBean()));
            within.adopt(method, declared, isAtomicByDefault, beans);
        } else if (container instanceof WithinContainer within) {
            within.adopt(null, null, isAtomicByDefault, beans);
        } else if (!isAtomicByDefault) {
            container.makePlain();
        }
        return container;
    }
}
