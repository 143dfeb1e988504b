package handfast.boot;

import handfast.Handfast;
import handfast.HandfastException;
import handfast.jms.HandfastConnectionFactory;
import handfast.jms.HandfastXAConnectionFactory;
import jakarta.jms.ConnectionFactory;
import java.io.IOException;
import javax.sql.DataSource;
import org.springframework.beans.factory.ObjectProvider;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.boot.jms.XAConnectionFactoryWrapper;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.Environment;
import org.springframework.core.io.Resource;
import org.springframework.jms.connection.CachingConnectionFactory;
import org.springframework.transaction.jta.JtaTransactionManager;

/**
 * Makes Handfast the JMS provider of Spring Boot 3 or 4. Spring Boot then builds its usual template and listener
 * factory, which {@link AtomicBeans} ties to the database.
 */
@AutoConfiguration(beforeName = {
    "org.springframework.boot.autoconfigure.jms.JmsAutoConfiguration",
    "org.springframework.boot.jms.autoconfigure.JmsAutoConfiguration"})
@EnableConfigurationProperties(HandfastProperties.class)
public class HandfastAutoConfiguration {
    /** A post-processor is created before the properties can be bound. */
    @Bean
    static AtomicBeans handfastAtomicBeans(Environment environment, ApplicationContext beans) {
        return new AtomicBeans(HandfastProperties.textOrNull(environment.getProperty("handfast.resource")), beans);
    }

    @Bean
    @ConditionalOnMissingBean
    Handfast handfastClient(HandfastProperties properties) {
        return Handfast.connect(properties.server(), properties.key());
    }

    /** An application that runs as before keeps its XA transactions, which Artemis's starter provides in this way. */
    @Bean
    @ConditionalOnMissingBean
    ConnectionFactory jmsConnectionFactory(HandfastProperties properties, Environment environment,
            ObjectProvider<XAConnectionFactoryWrapper> wrappers) throws Exception {
        XAConnectionFactoryWrapper jta = properties.atomicByDefault() ? null : wrappers.getIfAvailable();
        return jta == null ? cached(configured(new HandfastConnectionFactory(), properties), environment)
            : jta.wrapConnectionFactory(configured(new HandfastXAConnectionFactory(), properties));
    }

    @Bean
    ImmediateSends handfastImmediateSends(HandfastProperties properties, Environment environment) {
        return new ImmediateSends(cached(configured(new HandfastConnectionFactory(), properties), environment));
    }

    private static <F extends HandfastConnectionFactory> F configured(F factory, HandfastProperties properties) {
        factory.setUrl(properties.server());
        factory.setKey(properties.key());
        factory.setTrustedPackages(properties.trustedPackages());
        factory.setDropExpired(properties.dropExpired());
        return factory;
    }

    /** The class with the properties of the cache has another name in each version of Spring Boot. */
    private static ConnectionFactory cached(ConnectionFactory factory, Environment environment) {
        if (!environment.getProperty("spring.jms.cache.enabled", Boolean.class, true)) {
            return factory;
        }
        CachingConnectionFactory cache = new CachingConnectionFactory(factory);
        cache.setCacheConsumers(environment.getProperty("spring.jms.cache.consumers", Boolean.class, false));
        cache.setCacheProducers(environment.getProperty("spring.jms.cache.producers", Boolean.class, true));
        cache.setSessionCacheSize(environment.getProperty("spring.jms.cache.session-cache-size", Integer.class, 1));
        // The connection recovers by itself, and a reset would close the sessions that other threads are using.
        cache.setReconnectOnException(false);
        return cache;
    }

    @Bean
    HealthCheck handfastHealthCheck(Handfast client, HandfastProperties properties) {
        return new HealthCheck(client, properties.resource());
    }

    /** Runs after the migrations and before the listeners. The test fixture replaces this bean by its name. */
    @Bean
    SmartInitializingSingleton handfastStartup(
            Handfast client, HandfastProperties properties, HealthCheck check, ApplicationContext context) {
        return () -> {
            if (properties.definitions() != null) {
                apply(client, context.getResource(properties.definitions()));
            }
            if (properties.resource() == null && properties.atomicByDefault()
                    && context.getBeanNamesForType(DataSource.class).length > 0) {
                checkUsesXa(context);
            }
            check.problem();
        };
    }

    private static void checkUsesXa(ApplicationContext context) {
        String problem = "Messages would not commit together with the database. To accept that, set "
            + "handfast.atomic-by-default=false. Otherwise ";
        if (context.getBeanNamesForType(JtaTransactionManager.class).length == 0) {
            throw new IllegalStateException(problem + "register the database, and set handfast.resource to its name");
        }
        if (AtomicBeans.unwrap(context.getBeanProvider(ConnectionFactory.class).getIfUnique()) != null) {
            throw new IllegalStateException(
                problem + "give JTA a HandfastXAConnectionFactory, as in \"Spring Boot and XA\" of the JMS guide");
        }
    }

    private static void apply(Handfast client, Resource file) {
        try {
            client.applyDefinitions(file.getContentAsByteArray());
        } catch (IOException | HandfastException error) {
            throw new IllegalStateException("handfast.definitions cannot be applied: " + error.getMessage(), error);
        }
    }
}
