package handfast.spring;

import jakarta.persistence.EntityManager;
import jakarta.persistence.LockModeType;
import jakarta.persistence.PersistenceException;
import jakarta.transaction.Status;
import jakarta.transaction.Synchronization;
import java.time.Duration;
import java.util.Objects;
import org.hibernate.FlushMode;
import org.hibernate.LockMode;
import org.hibernate.Session;
import org.hibernate.engine.spi.SharedSessionContractImplementor;
import org.hibernate.resource.transaction.spi.TransactionCoordinator;
import org.hibernate.resource.transaction.spi.TransactionObserver;
import org.springframework.orm.jpa.EntityManagerFactoryUtils;

/**
 * Hibernate flushes and runs its own callbacks inside of the manager's commit. These hooks are between those callbacks
 * and the end of the database's transaction. Only this class needs Hibernate.
 */
final class HibernateHooks {
    private final SharedSessionContractImplementor session;
    private final TransactionCoordinator coordinator;
    private final Object tenant;
    private final FlushMode flushMode;

    private HibernateHooks(SharedSessionContractImplementor session) {
        this.session = session;
        coordinator = session.getTransactionCoordinator();
        tenant = currentTenant();
        flushMode = session.getHibernateFlushMode();
    }

    /** Returns null for the entity manager of another provider. */
    static HibernateHooks of(Object entityManager) {
        return ((EntityManager) entityManager).getDelegate() instanceof SharedSessionContractImplementor session
            ? new HibernateHooks(session) : null;
    }

    boolean hasSameTenant() {
        return Objects.equals(tenant, currentTenant());
    }

    Object currentTenant() {
        Object resolver = session.getFactory().getCurrentTenantIdentifierResolver();
        try {
            return resolver == null ? null : DatabaseTransaction.call(resolver, "resolveCurrentTenantIdentifier");
        } catch (RuntimeException noTenant) {
            return null;
        }
    }

    void setTimeout(Duration left) {
        session.getJdbcCoordinator().setTransactionTimeOut((int) Math.max(0, left.plusMillis(999).toSeconds()));
    }

    /** Keeps queries from flushing, as Spring does for a read-only transaction. */
    void setReadOnly(boolean value) {
        ((Session) session).setHibernateFlushMode(value ? FlushMode.MANUAL : flushMode);
    }

    /**
     * Hibernate checks an optimistic lock at the commit, and only for a managed entity. A pessimistic one checks the
     * version at once, and keeps it until the commit.
     */
    void upgradeOptimisticLocks() {
        for (var entity : session.getPersistenceContext().reentrantSafeEntityEntries()) {
            LockMode lock = entity.getValue().getLockMode();
            try {
                if (lock == LockMode.OPTIMISTIC) {
                    ((EntityManager) session).lock(entity.getKey(), LockModeType.PESSIMISTIC_READ);
                } else if (lock == LockMode.OPTIMISTIC_FORCE_INCREMENT) {
                    ((EntityManager) session).lock(entity.getKey(), LockModeType.PESSIMISTIC_FORCE_INCREMENT);
                }
            } catch (PersistenceException error) {
                throw EntityManagerFactoryUtils.convertJpaAccessExceptionIfPossible(error);
            }
        }
    }

    boolean flushesAtCommit() {
        return session.getHibernateFlushMode() != FlushMode.MANUAL;
    }

    /**
     * The action follows every flush, interceptor and synchronization. An exception from any of these, or from the
     * action, rolls back, and Spring's callbacks are told so.
     */
    void beforeCommit(Runnable action) {
        coordinator.addObserver(new TransactionObserver() {
            private boolean mayHaveCommitted;

            @Override
            public void afterBegin() {
                // The transaction has begun already.
            }

            @Override
            public void beforeCompletion() {
                action.run();
                mayHaveCommitted = true;
            }

            @Override
            public void afterCompletion(boolean successful, boolean delayed) {
                coordinator.removeObserver(this);
                if (!successful && !mayHaveCommitted) {
                    Callbacks.reportRollback();
                }
            }
        });
    }

    /** The action follows a rollback or a failed commit, and precedes the callbacks that are registered later. */
    void afterFailure(Runnable action) {
        coordinator.getLocalSynchronizations().registerSynchronization(new Synchronization() {
            @Override
            public void beforeCompletion() {
                // Other synchronizations follow, so this is too early for the prepare.
            }

            @Override
            public void afterCompletion(int status) {
                if (status != Status.STATUS_COMMITTED) {
                    action.run();
                }
            }
        });
    }
}
