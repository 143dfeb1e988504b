package handfast.spring;

import java.sql.Connection;
import java.sql.SQLException;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.DefaultTransactionDefinition;

/** What the deliveries of one listener share. */
final class ListenerSettings {
    private static final Log LOG = LogFactory.getLog(HandfastListenerContainerFactory.class);

    final String resource;
    final PlatformTransactionManager manager;
    final DataSource dataSource;
    final boolean routesLazily;
    final boolean detachesEntities;
    final DefaultTransactionDefinition definition = new DefaultTransactionDefinition();
    /** Names the listener's method or destination in messages. */
    String name;
    boolean hasMethod;
    /** The listener or its factory asks for one transaction, which its services join with any provider. */
    boolean isTransactional;
    private final Set<String> warnings = ConcurrentHashMap.newKeySet();
    private volatile Integer defaultIsolation;

    ListenerSettings(String resource, PlatformTransactionManager manager, DataSource dataSource,
            boolean detachesEntities) {
        this.resource = resource;
        this.manager = manager;
        this.dataSource = DatabaseTransaction.managed(dataSource);
        this.detachesEntities = detachesEntities;
        routesLazily = DatabaseTransaction.routesLazily(dataSource);
        definition.setName(WithinContainer.TRANSACTION_NAME);
    }

    /** Takes the listener's settings, which Spring ignores when a method joins an existing transaction. */
    void adopt(TransactionDefinition declared) {
        isTransactional = declared.getPropagationBehavior() != TransactionDefinition.PROPAGATION_SUPPORTS;
        definition.setIsolationLevel(declared.getIsolationLevel());
        definition.setTimeout(declared.getTimeout());
        // With SUPPORTS, a method that the listener calls would begin a transaction of its own, and may write.
        definition.setReadOnly(declared.isReadOnly() && isTransactional);
    }

    /**
     * Replaces {@code ISOLATION_DEFAULT} by the pool's level. The first call reads that from the given connection,
     * which must have it, or else from a new one.
     */
    int resolveIsolation(int level, Connection inUse) {
        if (level != TransactionDefinition.ISOLATION_DEFAULT) {
            return level;
        }
        if (defaultIsolation == null) {
            try (Connection borrowed = inUse == null ? dataSource.getConnection() : null) {
                defaultIsolation = (inUse == null ? borrowed : inUse).getTransactionIsolation();
            } catch (SQLException error) {
                throw new CannotCreateTransactionException("Could not read the default isolation level", error);
            }
        }
        return defaultIsolation;
    }

    /** Adds the listener's name and the way to opt out. */
    String explain(String problem) {
        return "The Handfast listener " + name + " runs in one transaction: " + problem + ". For separate transactions "
            + "and at-least-once delivery, "
            + (hasMethod ? "give the listener @Transactional(propagation = NOT_SUPPORTED)"
                : "use a container that is not from a HandfastListenerContainerFactory");
    }

    void warnOnce(String problem) {
        if (warnings.add(problem)) {
            LOG.warn(explain(problem));
        }
    }
}
