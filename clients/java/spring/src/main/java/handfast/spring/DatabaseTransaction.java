package handfast.spring;

import java.lang.reflect.Method;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.beans.BeanWrapperImpl;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.datasource.DelegatingDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.ResourceTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** A transaction of a listener's manager. It hides how JDBC, Hibernate and other JPA providers differ. */
final class DatabaseTransaction {
    private static final Log LOG = LogFactory.getLog(DatabaseTransaction.class);
    private static final boolean HAS_HIBERNATE =
        ClassUtils.isPresent("org.hibernate.Session", DatabaseTransaction.class.getClassLoader());

    private final PlatformTransactionManager manager;
    private final TransactionDefinition definition;
    private final DataSource dataSource;
    private TransactionStatus status;
    /** This and the entity manager are the listener's, also while a service has suspended its transaction. */
    private Connection connection;
    private Object entityManager;
    private HibernateHooks hibernate;
    /** The data source that has lent the connection, which differs if {@link #dataSource} routes by tenant. */
    private DataSource target;
    private boolean isFailed;

    DatabaseTransaction(PlatformTransactionManager manager, TransactionDefinition definition, DataSource dataSource) {
        this.manager = manager;
        this.definition = definition;
        this.dataSource = dataSource;
    }

    /** Returns the data source under which Spring's managers bind the transactions of this one. */
    static DataSource managed(DataSource given) {
        return given instanceof TransactionAwareDataSourceProxy proxy ? proxy.getTargetDataSource() : given;
    }

    void begin() {
        status = manager.getTransaction(definition);
        entityManager = findEntityManager(manager);
        hibernate = hibernateOf(entityManager);
    }

    /** Returns null unless there is an entity manager of Hibernate. */
    static HibernateHooks hibernateOf(Object entityManager) {
        return entityManager != null && HAS_HIBERNATE ? HibernateHooks.of(entityManager) : null;
    }

    Connection connection() {
        return connection;
    }

    Object entityManager() {
        return entityManager;
    }

    /** Returns whether a new connection would come from the same data source. */
    boolean hasSameTarget() {
        return currentTarget(dataSource) == target;
    }

    /** Returns whether a new transaction would be for the same tenant. */
    boolean hasSameTenant() {
        return hasSameTarget() && (hibernate == null || hibernate.hasSameTenant());
    }

    /** Returns a value that is equal for as long as the thread has the same tenant. */
    Object currentTenant() {
        return Arrays.asList(currentTarget(dataSource), hibernate == null ? null : hibernate.currentTenant());
    }

    /** Returns whether a router picks its target only at the first statement of a transaction. */
    static boolean routesLazily(DataSource source) {
        boolean isLazy = false;
        DataSource inner = source;
        while (inner instanceof DelegatingDataSource wrapper) {
            isLazy |= wrapper instanceof LazyConnectionDataSourceProxy;
            inner = wrapper.getTargetDataSource();
        }
        return isLazy && inner instanceof AbstractRoutingDataSource;
    }

    /** Returns null if a router has no target for the current tenant. */
    private static DataSource currentTarget(DataSource source) {
        if (source instanceof AbstractRoutingDataSource) {
            try {
                return currentTarget((DataSource) call(source, "determineTargetDataSource"));
            } catch (RuntimeException noTenant) {
                return null;
            }
        }
        return source instanceof DelegatingDataSource wrapper ? currentTarget(wrapper.getTargetDataSource()) : source;
    }

    /** Calls a method that is protected, or whose class or return type differs between libraries. */
    static Object call(Object owner, String name) {
        Method method = ReflectionUtils.findMethod(owner.getClass(), name);
        ReflectionUtils.makeAccessible(method);
        return ReflectionUtils.invokeMethod(method, owner);
    }

    void setOrmTimeout(Duration left) {
        if (hibernate != null) {
            hibernate.setTimeout(left);
        }
    }

    /** Writes the entities that a commit would write. */
    void flushOrm() {
        if (entityManager != null && (hibernate == null || hibernate.flushesAtCommit())) {
            status.flush();
        }
    }

    void setOrmReadOnly(boolean value) {
        if (hibernate != null) {
            hibernate.setReadOnly(value);
        }
    }

    void detachEntities() {
        if (hibernate != null) {
            hibernate.upgradeOptimisticLocks();
        }
        if (entityManager != null) {
            call(entityManager, "clear");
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

    /** {@code isTimed}: the statement is subject to the transaction's timeout. */
    void execute(String sql, boolean isTimed) throws SQLException {
        if (connection == null) {
            if (!TransactionSynchronizationManager.hasResource(dataSource)) {
                throw new IllegalStateException("the transaction manager does not manage this DataSource; "
                    + "give HandfastListenerContainerFactory the one that it uses");
            }
            connection = DataSourceUtils.getConnection(dataSource);
            target = currentTarget(dataSource);
            // This only counts down: the transaction keeps its connection.
            DataSourceUtils.releaseConnection(connection, dataSource);
            if (definition.isReadOnly()) {
                // The marker row is a write. An ORM still flushes nothing.
                connection.setReadOnly(false);
            }
        }
        try (Statement statement = connection.createStatement()) {
            if (isTimed && !isFailed) {
                DataSourceUtils.applyTransactionTimeout(statement, dataSource);
            }
            statement.execute(sql);
        }
    }

    /** A JPA provider runs its own callbacks inside of the manager's commit, also after that of the database. */
    boolean isOpen() {
        return isOpen(entityManager);
    }

    static boolean isOpen(Object entityManager) {
        return entityManager == null
            || Boolean.TRUE.equals(new BeanWrapperImpl(entityManager).getPropertyValue("transaction.active"));
    }

    /** See {@link HibernateHooks#afterFailure}. Other providers have no such hook. */
    void afterFailure(Runnable action) {
        if (hibernate != null) {
            hibernate.afterFailure(action);
        }
    }

    /** Runs Spring's callbacks. The action follows all that can be run before it, so perhaps only in the commit. */
    void beforeCommit(Runnable action) {
        checkNotRollbackOnly();
        Callbacks.runBeforeCommit(definition.isReadOnly());
        checkNotRollbackOnly();
        if (hibernate != null) {
            hibernate.beforeCommit(action);
            return;
        }
        if (!definition.isReadOnly() && !(manager instanceof DataSourceTransactionManager)) {
            // Another JPA provider would flush only after the action.
            status.flush();
        }
        action.run();
    }

    boolean isRollbackOnly() {
        return status.isRollbackOnly();
    }

    void checkNotRollbackOnly() {
        if (status.isRollbackOnly()) {
            throw new UnexpectedRollbackException("the transaction has been marked as rollback-only");
        }
    }

    void commit() {
        manager.commit(status);
    }

    void afterCommit() {
        if (entityManager == null) {
            unlockSqlite(connection);
        }
    }

    /**
     * SQLite's driver begins the next transaction with each commit. In the mode IMMEDIATE, that keeps the server from
     * checking the marker row until auto-commit is back on. Spring restores that only after its callbacks.
     */
    static void unlockSqlite(Connection committed) {
        try {
            if ("SQLite".equals(committed.getMetaData().getDatabaseProductName())) {
                committed.setAutoCommit(true);
            }
        } catch (SQLException error) {
            LOG.debug("Could not use the connection after its commit", error);
        }
    }

    /** A commit that has begun ignores rollback-only, and after a mere rollback it would store later statements. */
    void preventCommit() {
        try (Connection own = connection) {
            own.rollback();
        } catch (SQLException error) {
            LOG.debug("Could not roll back after a failed send", error);
        }
    }

    /** Does nothing unless the transaction is running. {@code undo} restores the session, also after the timeout. */
    void rollBack(Runnable undo) {
        if (!status.isCompleted()) {
            isFailed = true;
            undo.run();
            manager.rollback(status);
        }
    }

    /**
     * Follows a failed commit, while the manager still has the connection. Spring leaves the transaction open after a
     * TransactionException from a TransactionExecutionListener.
     */
    void rollBackIfLeftOpen(Runnable undo) {
        isFailed = true;
        undo.run();
        try {
            if (entityManager == null) {
                connection.rollback();
            } else if (isOpen()) {
                Object open = new BeanWrapperImpl(entityManager).getPropertyValue("transaction");
                open.getClass().getMethod("rollback").invoke(open);
            }
        } catch (ReflectiveOperationException | SQLException error) {
            LOG.debug("Could not roll back after a failed commit", error);
        }
    }
}
