package handfast.spring;

import jakarta.jms.JMSException;
import jakarta.jms.Session;
import java.lang.reflect.Method;
import java.util.Set;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.annotation.BeanFactoryAnnotationUtils;
import org.springframework.core.annotation.AnnotatedElementUtils;
import org.springframework.jms.connection.JmsTransactionManager;
import org.springframework.scheduling.annotation.Async;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.interceptor.NoRollbackRuleAttribute;
import org.springframework.transaction.interceptor.RuleBasedTransactionAttribute;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.transaction.jta.JtaTransactionManager;
import org.springframework.transaction.support.ResourceTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;
import org.springframework.util.StringUtils;

/**
 * A container that calls its listener in a Spring transaction, with the session's transaction {@code within} it. The
 * Spring transaction begins after the receive, so an idle listener holds no connection to the database.
 */
final class WithinContainer extends ListenerContainer {
    /** Tells a listener's own transaction from those that its services begin. */
    static final String TRANSACTION_NAME = "handfast.listener";

    private static final Set<Integer> JOINING = Set.of(TransactionDefinition.PROPAGATION_REQUIRED,
        TransactionDefinition.PROPAGATION_SUPPORTS, TransactionDefinition.PROPAGATION_MANDATORY);
    private static final Set<Integer> OPTING_OUT =
        Set.of(TransactionDefinition.PROPAGATION_NOT_SUPPORTED, TransactionDefinition.PROPAGATION_NEVER);

    private final ListenerSettings settings;
    private boolean hasOptedOut;

    WithinContainer(Options options, ListenerSettings settings) {
        super(options);
        this.settings = settings;
    }

    static boolean isInListenersTransaction() {
        return TRANSACTION_NAME.equals(TransactionSynchronizationManager.getCurrentTransactionName());
    }

    /**
     * Follows the factory's settings. The method and its {@code @Transactional} may be null.
     *
     * @param isAtomicByDefault whether the listener is atomic even if it has no transaction with another provider
     * @param beans resolves the manager that the annotation names, or is null
     */
    void adopt(Method method, TransactionAttribute declared, boolean isAtomicByDefault, ListableBeanFactory beans) {
        if (method != null) {
            settings.name = ClassUtils.getQualifiedMethodName(method);
            settings.hasMethod = true;
        }
        int propagation =
            declared == null ? TransactionDefinition.PROPAGATION_SUPPORTS : declared.getPropagationBehavior();
        if (!isAtomicByDefault) {
            if (OPTING_OUT.contains(propagation) || propagation == TransactionDefinition.PROPAGATION_SUPPORTS
                    && !isOfDatabase(getTransactionManager())) {
                makePlain();
                return;
            }
            if (declared instanceof RuleBasedTransactionAttribute rules
                    && rules.getRollbackRules().stream().anyMatch(NoRollbackRuleAttribute.class::isInstance)) {
                throw refuse("its @Transactional has noRollbackFor, but every exception would roll back");
            }
            setSessionTransacted(true);
        }
        hasOptedOut = OPTING_OUT.contains(propagation);
        if (!hasOptedOut && !JOINING.contains(propagation)) {
            throw refuse("its @Transactional must have the default propagation");
        }
        if (!hasOptedOut && declared != null && namesOtherManager(declared.getQualifier(), beans)) {
            throw refuse("its @Transactional names another manager than that of " + settings.resource);
        }
        if (!hasOptedOut && method != null && (AnnotatedElementUtils.hasAnnotation(method, Async.class)
                || AnnotatedElementUtils.hasAnnotation(method.getDeclaringClass(), Async.class))) {
            throw refuse("@Async would consume its message before the work. Remove that, and raise its concurrency");
        }
        if (isOfDatabase(getTransactionManager())) {
            // Spring would begin this transaction before the method, and so ignore the settings of its annotation.
            setTransactionManager(null);
            settings.isTransactional = true;
        } else if (declared != null) {
            settings.adopt(declared);
        }
    }

    private RuntimeException refuse(String problem) {
        return new IllegalStateException(settings.explain(problem));
    }

    private boolean namesOtherManager(String qualifier, ListableBeanFactory beans) {
        return StringUtils.hasText(qualifier) && beans != null && BeanFactoryAnnotationUtils
            .qualifiedBeansOfType(beans, PlatformTransactionManager.class, qualifier).values().stream()
            .noneMatch(this::isOfDatabase);
    }

    /** The starter takes the application's only manager for the database's, whatever its kind. */
    private boolean isOfDatabase(PlatformTransactionManager manager) {
        if (manager instanceof JtaTransactionManager || manager instanceof JmsTransactionManager) {
            return false;
        }
        return manager == settings.manager
            || manager instanceof ResourceTransactionManager given
                && settings.manager instanceof ResourceTransactionManager own
                && given.getResourceFactory() == own.getResourceFactory();
    }

    @Override
    public void initialize() {
        if (settings.name == null) {
            settings.name = "of " + getDestinationDescription();
        }
        boolean isObserved = ObservedManagers.isObserved(settings.manager);
        String remedy = "a DataSourceTransactionManager or JpaTransactionManager from ObservedManagers.observe, "
            + "without a wrapper and of a class that is not final";
        if (isAtomic() && !settings.isTransactional
                && !(isObserved && LazyResources.supports(settings.manager, settings.dataSource))) {
            throw refuse("it would ignore the settings and tenants of its services. Make it @Transactional, or use "
                + remedy + ", with its own DataSource");
        }
        if (hasOptedOut && !isObserved) {
            throw new IllegalStateException("Outside of its services, the listener " + settings.name + " would keep "
                + "its first connection, and so its first tenant. Use " + remedy);
        }
        super.initialize();
    }

    @Override
    boolean isAtomic() {
        return !hasOptedOut && super.isAtomic();
    }

    @Override
    boolean keepsMessage(ListenerCall call) {
        return isAtomic() || super.keepsMessage(call);
    }

    @Override
    void deliver(Session session, ListenerCall call, Delivery.Listener listener) throws JMSException {
        if (!isAtomic()) {
            super.deliver(session, call, hasOptedOut ? () -> OptOut.invoke(listener) : listener);
            return;
        }
        Delivery delivery = new Delivery(session, call, settings, this::isRunning);
        try {
            delivery.run(listener);
        } catch (Throwable error) {
            if (delivery.rollBack(error)) {
                throw error;
            }
            logger.warn("The transaction has committed despite an error", error);
        } finally {
            Services.unbindThread();
        }
    }
}
