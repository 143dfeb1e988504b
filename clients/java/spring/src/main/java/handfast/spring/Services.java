package handfast.spring;

import java.util.HashMap;
import java.util.Map;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.interceptor.TransactionAttribute;
import org.springframework.transaction.support.DefaultTransactionStatus;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Follows the services of one delivery: the methods that join the listener's transaction, but would begin their own
 * with another provider. It gives each what it declares, or fails the delivery.
 */
final class Services implements AutoCloseable {
    private static final ThreadLocal<Services> CURRENT = new ThreadLocal<>();
    private static final String AFTER_TENANT =
        " would run after the listener has cleared its tenant. Set and clear the tenant only in a ListenerInterceptor";

    /** {@code undo} is null unless the service has begun the database's transaction. */
    private record Service(String name, TransactionStatus status, BooleanSupplier undo, Runnable endTimeout) { }

    private final ListenerSettings settings;
    private final ListenerTransaction transaction;
    private Service running;
    /** For a {@code @Transactional} listener: its own method, or one that an aspect around it calls. */
    private TransactionStatus outermost;
    /** The first method whose failure has marked the whole transaction as rollback-only. */
    private String failedLate;
    /** Gives the exception for a service that could not be undone, in case the listener catches its failure. */
    private Supplier<RuntimeException> notUndone;
    private boolean hasListenerEnded;
    /** A method has asked for a commit, which a JDBC manager turns into a rollback if an inner method has failed. */
    private boolean isCommitRefused;
    /** Whether the callbacks of a failed first service are running. Its locks are released by then. */
    private boolean isUndoing;
    /** The tenant that the listener has left on its thread, if that is not the tenant of its services. */
    private Object tenantAfterListener;

    Services(ListenerSettings settings, ListenerTransaction transaction) {
        this.settings = settings;
        this.transaction = transaction;
        transaction.setChecksTenant(!settings.isTransactional);
        TransactionSynchronizationManager.registerSynchronization(new Savepoints());
        CURRENT.set(this);
    }

    /** Returns null unless the status is that of a method which has joined a listener's transaction. */
    static Services of(Object manager, DefaultTransactionStatus status) {
        Services current = CURRENT.get();
        return current != null && !current.hasListenerEnded && current.settings.manager == manager
            && status.hasTransaction() && !status.isNewTransaction() && current.transaction.isCurrent()
            ? current : null;
    }

    /** Returns whether this thread runs an atomic listener, or its callbacks. */
    static boolean isInDelivery() {
        return CURRENT.get() != null;
    }

    static void beforeCommit(Object manager) {
        Services current = CURRENT.get();
        if (current != null && current.settings.manager == manager && current.transaction.isCurrent()) {
            current.isCommitRefused = current.transaction.isRollbackOnly();
        }
    }

    static void beforeNewTransaction(Object manager, TransactionDefinition definition) {
        Services current = CURRENT.get();
        if (current != null && current.settings.manager == manager && current.transaction.hasBegun()) {
            current.checkNewTransaction(definition);
        }
    }

    /** With another provider, a statement outside of a service would commit at once. */
    static void beforeStatement() {
        Services current = CURRENT.get();
        if (current != null && !current.settings.isTransactional && current.running == null
                && !current.hasListenerEnded) {
            current.checkHoldsNoLock("a statement");
        }
    }

    private void checkHoldsNoLock(String work) {
        HeldLocks.find().ifPresent(holder -> {
            throw transaction.refuse(work + " is refused, because the lock at " + holder + " would end before the "
                + "commit, and other threads would read the old rows. Lock the row with SELECT ... FOR UPDATE instead, "
                + "take the lock in a ListenerInterceptor, or only read there, in a readOnly service");
        });
    }

    private void checkNewTransaction(TransactionDefinition definition) {
        if (tenantAfterListener != null && tenantAfterListener.equals(transaction.database().currentTenant())) {
            throw transaction.refuse(nameOf(definition) + AFTER_TENANT);
        }
        // Inside of the first service, it would wait for the same locks with any provider.
        if (!settings.isTransactional && !hasListenerEnded && !isUndoing && (running == null || running.undo == null)) {
            throw transaction.refuse(nameOf(definition) + " is refused, because its new transaction would not see the "
                + "earlier work, which has not committed. Call it first, remove REQUIRES_NEW, or accept that with "
                + "@Transactional on the listener");
        }
    }

    void enter(TransactionStatus status, TransactionDefinition definition) {
        if (running == null && !settings.isTransactional
                && definition.getPropagationBehavior() == TransactionDefinition.PROPAGATION_REQUIRED) {
            begin(nameOf(definition), status, definition);
            return;
        }
        if (settings.isTransactional && outermost == null) {
            if (hasTenantChanged()) {
                throw transaction.refuseTenant(nameOf(definition));
            }
            outermost = status;
        }
        if (definition.getIsolationLevel() != TransactionDefinition.ISOLATION_DEFAULT) {
            transaction.requireIsolation(nameOf(definition), definition.getIsolationLevel(), false);
        }
    }

    private void begin(String name, TransactionStatus status, TransactionDefinition definition) {
        if (!definition.isReadOnly()) {
            checkHoldsNoLock(name);
        }
        BooleanSupplier undo = transaction.hasBegun() || transaction.isRollbackOnly() ? null : transaction.mark();
        boolean hasLevel = definition.getIsolationLevel() != TransactionDefinition.ISOLATION_DEFAULT;
        transaction.requireIsolation(name, (hasLevel ? definition : settings.definition).getIsolationLevel(),
            settings.definition.getIsolationLevel() == TransactionDefinition.ISOLATION_DEFAULT);
        // With a data source that routes lazily, the service may yet set its tenant.
        if (!settings.routesLazily) {
            transaction.begin();
            if (hasTenantChanged()) {
                throw transaction.refuseTenant(name);
            }
        }
        if (settings.detachesEntities) {
            if (undo == null && !transaction.isRollbackOnly()) {
                transaction.database().flushOrm();
                transaction.database().detachEntities();
            }
            transaction.setOrmReadOnly(definition.isReadOnly());
        }
        running = new Service(name, status, undo, transaction.limit(definition.getTimeout()));
        transaction.setChecksTenant(settings.routesLazily);
    }

    /** Flushes, so that the service's caller gets the exception for a refused row. */
    void commit(TransactionStatus status) {
        isCommitRefused = false;
        if (status == outermost) {
            outermost = null;
            if (Callbacks.hasOfProgram()) {
                // The events need the tenant that an aspect is about to clear.
                transaction.begin();
            }
        }
        if (running == null || running.status != status) {
            return;
        }
        try {
            if (!transaction.isRollbackOnly()) {
                if (!status.isReadOnly() && transaction.hasBegun()) {
                    transaction.database().flushOrm();
                }
                if (settings.detachesEntities && transaction.hasBegun()) {
                    transaction.database().detachEntities();
                }
            } else if (running.undo != null) {
                throw unexpectedRollback(running);
            }
        } catch (RuntimeException | Error error) {
            // Spring rolls back only after some exceptions.
            status.setRollbackOnly();
            settings.manager.rollback(status);
            throw error;
        }
        leave();
    }

    /** Returns false if the manager has to mark the whole transaction as rollback-only. */
    boolean rollBack(TransactionStatus status) {
        // The rollback to a savepoint calls no hook, but resets rollback-only.
        boolean isUnexpected = isCommitRefused && transaction.isRollbackOnly();
        isCommitRefused = false;
        if (status.isCompleted()) {
            return true;
        }
        if (settings.isTransactional || running != null && running.status != status) {
            return false;
        }
        Service service = running == null ? null : leave();
        if (service == null || service.undo == null) {
            if (failedLate == null) {
                failedLate = service == null ? status.getTransactionName() : service.name;
            }
            return false;
        }
        isUndoing = true;
        undo(service.name, service.undo);
        isUndoing = false;
        if (isUnexpected) {
            throw unexpectedRollback(service);
        }
        return true;
    }

    private void undo(String name, BooleanSupplier undo) {
        try {
            if (!undo.getAsBoolean()) {
                notUndone = () -> cannotGoOn(name, "it has received a message, or its sends have reached the server");
            }
        } catch (RuntimeException error) {
            // This must not replace the service's own exception, which tells whether the database is down.
            notUndone = () -> error;
        }
    }

    private Service leave() {
        Service service = running;
        running = null;
        service.endTimeout.run();
        transaction.setOrmReadOnly(false);
        transaction.setChecksTenant(true);
        return service;
    }

    /** Follows a listener that has returned normally, and so has caught the exceptions of its services. */
    void checkCanCommit() {
        transaction.checkNoFailure();
        if (notUndone != null) {
            throw notUndone.get();
        }
        if (failedLate != null && transaction.isRollbackOnly()) {
            throw cannotGoOn(failedLate, "it has not begun the work at the database");
        }
        if (hasTenantChanged() && Callbacks.hasOfProgram()) {
            throw transaction.refuse("its transactional events and callbacks" + AFTER_TENANT);
        }
    }

    private RuntimeException cannotGoOn(String service, String reason) {
        return new UnexpectedRollbackException(
            settings.explain("the failure of " + service + " rolls back the whole delivery, because " + reason));
    }

    private static RuntimeException unexpectedRollback(Service service) {
        return new UnexpectedRollbackException(service.name + " has rolled back, because it was marked rollback-only");
    }

    /** A {@code TransactionTemplate} has no name, or one that may differ with each call, so its caller stands in. */
    private static String nameOf(TransactionDefinition definition) {
        if (definition instanceof TransactionAttribute && definition.getName() != null) {
            return definition.getName();
        }
        return StackWalker.getInstance().walk(frames -> frames
            .dropWhile(frame -> !"getTransaction".equals(frame.getMethodName()))
            .filter(frame -> !frame.getClassName().startsWith("org.springframework."))
            .map(frame -> frame.getClassName() + "." + frame.getMethodName()).findFirst().orElse("a service"));
    }

    /** Follows the listener, and precedes the callbacks of its commit or rollback. */
    @Override
    public void close() {
        hasListenerEnded = true;
        transaction.setChecksTenant(false);
        if (hasTenantChanged()) {
            tenantAfterListener = transaction.database().currentTenant();
        }
    }

    private boolean hasTenantChanged() {
        return transaction.hasBegun() && !transaction.database().hasSameTenant();
    }

    /** Follows the last callback of a delivery. */
    static void unbindThread() {
        CURRENT.remove();
    }

    /**
     * Fails the delivery if a {@code NESTED} method that rolls back has received a message, which no savepoint undoes.
     * Spring calls this from version 6.2.
     */
    private final class Savepoints implements Callbacks.First {
        private final Map<Object, BooleanSupplier> marks = new HashMap<>();

        @Override
        public void savepoint(Object savepoint) {
            if (!hasListenerEnded) {
                marks.put(savepoint, transaction.markSends());
            }
        }

        @Override
        public void savepointRollback(Object savepoint) {
            undo("a NESTED method", marks.getOrDefault(savepoint, () -> true));
        }
    }
}
