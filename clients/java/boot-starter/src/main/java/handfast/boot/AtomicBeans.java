package handfast.boot;

import handfast.jms.HandfastConnectionFactory;
import handfast.jms.HandfastXAConnectionFactory;
import handfast.spring.HandfastListenerContainerFactory;
import handfast.spring.ListenerInterceptor;
import handfast.spring.ObservedManagers;
import handfast.spring.TransactionalSends;
import jakarta.jms.ConnectionFactory;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.springframework.beans.BeanWrapper;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.beans.factory.config.BeanPostProcessor;
import org.springframework.boot.availability.AvailabilityChangeEvent;
import org.springframework.boot.availability.LivenessState;
import org.springframework.context.ApplicationContext;
import org.springframework.jms.config.AbstractJmsListenerContainerFactory;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.util.ReflectionUtils;
import org.springframework.util.function.SingletonSupplier;

/**
 * Ties connection factories and listener factories to the database. It changes beans instead of declaring them, because
 * many applications declare their own, as Spring's guides show, and those must be atomic too.
 */
final class AtomicBeans implements BeanPostProcessor {
    /** This and {@link #sends} are null for an application without a database. */
    private final String resource;
    private final TransactionalSends sends;
    private final ApplicationContext beans;

    AtomicBeans(String resource, ApplicationContext beans) {
        this.resource = resource;
        this.beans = beans;
        sends = resource == null ? null
            : new TransactionalSends(resource, SingletonSupplier.of(() -> primary(DataSource.class)));
    }

    @Override
    public Object postProcessBeforeInitialization(Object bean, String name) {
        if (sends != null && bean instanceof AbstractPlatformTransactionManager manager) {
            AbstractPlatformTransactionManager observed = ObservedManagers.observe(manager);
            sends.addManager(observed);
            return observed;
        } else if (sends != null && bean instanceof ConnectionFactory && unwrap(bean) != null) {
            if (properties().atomicByDefault()) {
                sends.addFactory(unwrap(bean));
                unwrap(bean).observeConsumers(new OtherContainers(resource));
            } else {
                sends.addFactoryForListeners(unwrap(bean));
            }
        }
        return bean;
    }

    @Override
    public Object postProcessAfterInitialization(Object bean, String name) {
        if (bean instanceof HandfastListenerContainerFactory own) {
            return withDefaults(own);
        }
        return bean instanceof AbstractJmsListenerContainerFactory<?> ? replaceListenerFactory(bean, name) : bean;
    }

    /** Spring's factories have no getters. Copying all fields also keeps the settings that later versions add. */
    private Object replaceListenerFactory(Object given, String name) {
        DirectFieldAccessor settings = new DirectFieldAccessor(given);
        ConnectionFactory jms = (ConnectionFactory) settings.getPropertyValue("connectionFactory");
        if (given.getClass() != DefaultJmsListenerContainerFactory.class || unwrap(jms) == null) {
            if (resource != null && unwrap(jms) != null && properties().atomicByDefault()
                    && jms != beans.getBean(ImmediateSends.class).connectionFactory()) {
                throw new IllegalStateException("The listeners of " + name + " would not commit together with "
                    + resource + ". Use a plain DefaultJmsListenerContainerFactory. For separate transactions, give it "
                    + "the connection factory of the bean ImmediateSends");
            }
            return given;
        }
        HandfastListenerContainerFactory own = resource == null ? new HandfastListenerContainerFactory(jms)
            : new HandfastListenerContainerFactory(
                jms, resource, primary(PlatformTransactionManager.class), primary(DataSource.class));
        ReflectionUtils.shallowCopyFieldState(given, own);
        own.setBeanName(name);
        own.setBeanFactory(beans.getAutowireCapableBeanFactory());
        if (settings.getPropertyValue("sessionTransacted") == null && properties().atomicByDefault()) {
            own.setSessionTransacted(true);
        }
        return withDefaults(own);
    }

    private HandfastListenerContainerFactory withDefaults(HandfastListenerContainerFactory own) {
        own.setBlamesConversions(true);
        if (own.getAtomicByDefault() == null) {
            own.setAtomicByDefault(properties().atomicByDefault());
        }
        if (own.getDetachEntities() == null) {
            own.setDetachEntities(properties().detachEntities());
        }
        if (own.getListenerTimeout() == null) {
            own.setListenerTimeout(properties().listenerTimeout());
        }
        if (own.getListenerInterceptor() == null) {
            own.setListenerInterceptor(beans.getBeanProvider(ListenerInterceptor.class).getIfAvailable());
        }
        if (own.getFatalErrorHandler() == null) {
            own.setFatalErrorHandler(error -> AvailabilityChangeEvent.publish(beans, error, LivenessState.BROKEN));
        }
        return own;
    }

    private HandfastProperties properties() {
        return beans.getBean(HandfastProperties.class);
    }

    /** Returns the factory inside of caches and pools, or null for another provider and for XA. */
    static HandfastConnectionFactory unwrap(Object factory) {
        if (factory == null || factory instanceof HandfastXAConnectionFactory) {
            return null;
        }
        if (factory instanceof HandfastConnectionFactory own) {
            return own;
        }
        BeanWrapper wrapper = new BeanWrapperImpl(factory);
        return Stream.of("targetConnectionFactory", "connectionFactory").filter(wrapper::isReadableProperty).findFirst()
            .map(wrapper::getPropertyValue).map(AtomicBeans::unwrap).orElse(null);
    }

    private <T> T primary(Class<T> type) {
        return beans.getBeanProvider(type).getIfUnique(() -> {
            throw new IllegalStateException("handfast.resource needs one " + type.getSimpleName() + " bean; add "
                + "spring-boot-starter-jdbc, or mark that of " + resource + " as @Primary");
        });
    }
}
