package handfast.spring;

import handfast.jms.SessionTransaction;
import java.sql.Connection;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.function.BooleanSupplier;
import org.springframework.jdbc.datasource.DataSourceTransactionManager;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.DefaultTransactionDefinition;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * The Spring transaction that a listener sees. Its {@link DatabaseTransaction} begins at the first use, when the
 * listener has set its tenant, and is replaced if the service that began it rolls back.
 */
final class ListenerTransaction {
    /** Hibernate cannot remove a timeout. No delivery lasts longer than this. */
    private static final Duration NO_TIMEOUT = Duration.ofHours(24);

    private final ListenerSettings settings;
    private final ListenerCall call;
    private final SessionTransaction messages;
    /** Null if the manager cannot begin lazily. */
    private LazyResources lazy;
    private DatabaseTransaction database;
    /** The level of the listener, or of the service that begins the database's transaction. */
    private int isolation;
    private boolean isReadOnly;
    private boolean isEnlisted;
    private boolean isOpened;
    private boolean isEnding;
    /** Null without a timeout. */
    private Instant deadline;
    private boolean checksTenant;
    /** Rolls back the delivery even if the listener catches it. */
    private RuntimeException failure;

    ListenerTransaction(ListenerSettings settings, ListenerCall call) {
        this.settings = settings;
        this.call = call;
        messages = call.transaction;
        isolation = settings.definition.getIsolationLevel();
    }

    void start() {
        messages.expectWithin();
        if (TransactionSynchronizationManager.isSynchronizationActive()
                || !LazyResources.supports(settings.manager, settings.dataSource)) {
            beginAndEnlist(settings.manager, settings.definition);
            return;
        }
        lazy = new LazyResources(settings.manager, settings.dataSource, this);
        ThreadState.of(settings.definition, List.of()).apply();
        lazy.bind();
        int declared = settings.definition.getTimeout();
        limit(declared < 0 ? ((AbstractPlatformTransactionManager) settings.manager).getDefaultTimeout() : declared);
    }

    boolean isCurrent() {
        return lazy != null && lazy.isCurrent();
    }

    boolean hasBegun() {
        return database != null;
    }

    /** Returns null unless it {@link #hasBegun}. */
    DatabaseTransaction database() {
        return database;
    }

    Connection connection() {
        Services.beforeStatement();
        begin();
        checkTenant(database::hasSameTarget);
        return database.connection();
    }

    Object entityManager() {
        begin();
        checkTenant(database::hasSameTenant);
        return database.entityManager();
    }

    /** Set where a statement would get a connection of its own with another provider, and so the current tenant. */
    void setChecksTenant(boolean value) {
        checksTenant = value;
    }

    private void checkTenant(BooleanSupplier isSame) {
        if (checksTenant && !isSame.getAsBoolean()) {
            throw refuseTenant("a statement");
        }
    }

    RuntimeException refuseTenant(String work) {
        return refuse(work + " is refused, because the tenant has changed since the first use of the database. Set the "
            + "tenant first, and look it up in a REQUIRES_NEW method");
    }

    /** Returns an exception that rolls back the delivery even if the listener catches it. */
    RuntimeException refuse(String problem) {
        return fail(new IllegalStateException(settings.explain(problem)));
    }

    /** Gives a method at least its isolation level, or fails. A first service may also lower the level. */
    void requireIsolation(String method, int wanted, boolean mayLower) {
        if (wanted == isolation) {
            return;
        }
        if (hasBegun()) {
            if (isAboveCurrent(wanted, database.connection())) {
                throw refuse(method + " is refused, because the transaction has begun with a lower isolation level. "
                    + "Put @Transactional with the level that it needs on the listener");
            }
        } else if (mayLower || isAboveCurrent(wanted, null)) {
            isolation = wanted;
        }
    }

    private boolean isAboveCurrent(int level, Connection inUse) {
        try {
            return settings.resolveIsolation(level, inUse) > settings.resolveIsolation(isolation, inUse);
        } catch (RuntimeException error) {
            throw fail(error);
        }
    }

    void setOrmReadOnly(boolean value) {
        if (hasBegun() && value != isReadOnly) {
            database.setOrmReadOnly(value);
        }
        isReadOnly = value;
    }

    /** Precedes each use of the database. */
    void begin() {
        checkNoFailure();
        call.checkNotCancelled();
        if (!hasBegun()) {
            DefaultTransactionDefinition definition = new DefaultTransactionDefinition(settings.definition);
            definition.setIsolationLevel(isolation);
            beginLazily(settings.manager, definition);
        }
    }

    private void beginLazily(PlatformTransactionManager manager, TransactionDefinition definition) {
        if (!isCurrent()) {
            throw new IllegalStateException("the listener's transaction is suspended, or belongs to another thread");
        }
        try {
            if (isolation != settings.definition.getIsolationLevel()) {
                // A later service may need this level, and the pool may have no second connection by then.
                settings.resolveIsolation(settings.definition.getIsolationLevel(), null);
            }
            withManagersResources(ThreadState.remove(), () -> beginAndEnlist(manager, definition));
        } catch (RuntimeException error) {
            throw fail(error);
        }
        applyDeadline();
        if (isReadOnly) {
            database.setOrmReadOnly(true);
        }
    }

    private void beginAndEnlist(PlatformTransactionManager manager, TransactionDefinition definition) {
        DatabaseTransaction next = new DatabaseTransaction(manager, definition, settings.dataSource);
        next.begin();
        database = next;
        isOpened = false;
        if (isEnlisted) {
            messages.restartWithin();
        } else {
            // A failed send fails the whole delivery, so a service's timeout must not apply to the send's row.
            messages.enlistWithin(settings.resource, sql -> database.execute(sql, !isOpened || isEnding));
            isEnlisted = true;
        }
        isOpened = true;
        database.afterFailure(() -> {
            // A listener that ends the transaction itself must not make its further sends durable.
            if (isEnding) {
                messages.sendAtOnce();
            }
        });
    }

    private void withManagersResources(ThreadState afterwards, Runnable action) {
        lazy.unbind();
        try {
            action.run();
        } finally {
            lazy.bind();
            afterwards.apply();
        }
    }

    /** Applies a timeout in seconds, unless it is negative. The returned call restores the earlier one. */
    Runnable limit(int seconds) {
        if (seconds < 0) {
            return () -> { };
        }
        Instant earlier = deadline;
        deadline = Instant.now().plusSeconds(seconds);
        applyDeadline();
        return () -> {
            deadline = earlier;
            lazy.removeTimeout();
            if (hasBegun()) {
                database.setOrmTimeout(NO_TIMEOUT);
            }
            applyDeadline();
        };
    }

    private void applyDeadline() {
        if (deadline != null) {
            Duration left = Duration.between(Instant.now(), deadline);
            lazy.setTimeout(left);
            if (hasBegun()) {
                database.setOrmTimeout(left);
            }
        }
    }

    /**
     * Precedes a service. The returned call rolls back the database, with the callbacks and sends since the mark,
     * so that the next use begins again. It returns false if the sends could not be undone.
     */
    BooleanSupplier mark() {
        List<TransactionSynchronization> earlier = TransactionSynchronizationManager.getSynchronizations();
        BooleanSupplier discardSends = markSends();
        return () -> {
            ThreadState state = ThreadState.remove();
            List<TransactionSynchronization> later = new ArrayList<>(List.of(new SendAtOnce()));
            state.callbacks().stream().filter(each -> !earlier.contains(each)).forEach(later::add);
            state.callbacks().retainAll(earlier);
            ThreadState.of(settings.definition, later).apply();
            boolean areSendsUndone;
            isEnding = true;
            try {
                withManagersResources(state, hasBegun() ? this::rollBackDatabase : Callbacks::runRollback);
            } finally {
                isEnding = false;
                database = null;
                isolation = settings.definition.getIsolationLevel();
                lazy.resetRollbackOnly();
                areSendsUndone = discardSends.getAsBoolean();
            }
            return areSendsUndone;
        };
    }

    BooleanSupplier markSends() {
        return messages.markSends();
    }

    boolean isRollbackOnly() {
        return lazy != null && lazy.isRollbackOnly() || hasBegun() && database.isRollbackOnly();
    }

    /** Follows the listener's return. Even a listener that has not used the database commits a marker row. */
    DatabaseTransaction finish() {
        isEnding = true;
        if (isRollbackOnly()) {
            throw new UnexpectedRollbackException("the transaction has been marked as rollback-only");
        }
        if (!hasBegun()) {
            // The listener has cleared its tenant, without which Hibernate may refuse to open a session.
            beginLazily(Callbacks.hasOfProgram() ? settings.manager
                : new DataSourceTransactionManager(settings.dataSource), settings.definition);
        }
        if (lazy != null) {
            lazy.unbind();
        }
        return database;
    }

    void rollBack(Throwable cause) {
        isEnding = true;
        if (lazy != null) {
            lazy.unbind();
        }
        try {
            if (hasBegun()) {
                rollBackDatabase();
            } else if (lazy != null) {
                Callbacks.runRollback();
            }
        } catch (RuntimeException failed) {
            cause.addSuppressed(failed);
        }
    }

    private void rollBackDatabase() {
        database.rollBack(messages::undoWithin);
    }

    private RuntimeException fail(RuntimeException error) {
        failure = failure == null ? error : failure;
        return error;
    }

    void checkNoFailure() {
        if (failure != null) {
            throw failure;
        }
    }

    /** Makes the sends of a service's {@code AFTER_ROLLBACK} events outlast its rollback. */
    private final class SendAtOnce implements Callbacks.First {
        @Override
        public void afterCompletion(int status) {
            messages.sendAtOnce();
        }
    }
}
