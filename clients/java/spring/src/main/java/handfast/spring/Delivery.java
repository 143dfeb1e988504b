package handfast.spring;

import handfast.CommittedException;
import handfast.HandfastException;
import handfast.jms.SessionTransaction;
import jakarta.jms.JMSException;
import jakarta.jms.Session;
import java.sql.SQLException;
import java.util.Objects;
import java.util.function.BooleanSupplier;
import java.util.stream.Stream;
import org.springframework.jms.support.JmsUtils;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** One call of a listener, in which the session's transaction follows that of the database. */
final class Delivery {
    /** A chain of causes may be a cycle. */
    private static final int CAUSES_MAX = 100;
    private static final String IN_FAILED_TRANSACTION = "25P02";

    interface Listener {
        void invoke() throws JMSException;
    }

    private final Session session;
    private final ListenerCall call;
    private final SessionTransaction transaction;
    private final ListenerSettings settings;
    private final ListenerTransaction spring;
    /** Tells whether the container will receive again after this message. */
    private final BooleanSupplier goesOn;
    /** Set when the commit begins. */
    private DatabaseTransaction database;
    private boolean isPrepared;
    /** The first exception of a send or of the commit, which the program, Spring or Hibernate may swallow. */
    private RuntimeException failure;

    Delivery(Session session, ListenerCall call, ListenerSettings settings, BooleanSupplier goesOn) {
        this.session = session;
        this.call = call;
        this.settings = settings;
        this.goesOn = goesOn;
        transaction = call.transaction;
        spring = new ListenerTransaction(settings, call);
    }

    void run(Listener listener) throws JMSException {
        spring.start();
        TransactionSynchronizationManager.registerSynchronization(new CommitSession());
        transaction.sendApartWhile(() -> !TransactionSynchronizationManager.isActualTransactionActive());
        transaction.observeFailedSends(this::failSend);
        try (Services services = new Services(settings, spring)) {
            listener.invoke();
            checkNoFailure();
            services.checkCanCommit();
        } catch (JMSException | RuntimeException error) {
            // The listener may have taken an outage for a fault of its message.
            spring.checkNoFailure();
            throw error;
        }
        database = spring.finish();
        commit();
    }

    /** Prepares after all callbacks, so that their sends and failures count like those of the listener. */
    private void commit() {
        database.beforeCommit(this::prepare);
        try {
            database.commit();
        } catch (RuntimeException error) {
            fail(error);
        }
        checkNoFailure();
    }

    private void prepare() {
        checkNoFailure();
        try {
            database.checkNotRollbackOnly();
            transaction.prepareWithin(database::isOpen);
        } catch (RuntimeException error) {
            fail(error);
            throw error;
        }
        isPrepared = true;
    }

    private void failSend(Throwable error) {
        // A send of a REQUIRES_NEW method fails only that method's transaction.
        if (database == null ? WithinContainer.isInListenersTransaction() : database.isOpen()) {
            fail(SendingTransaction.rolledBackBy(error));
            if (isPrepared) {
                database.preventCommit();
            }
        }
    }

    private void fail(RuntimeException error) {
        failure = failure == null ? error : failure;
    }

    private void checkNoFailure() {
        if (failure != null) {
            throw failure;
        }
    }

    /** Follows an exception of {@link #run}. Returns false if the database has committed after all. */
    boolean rollBack(Throwable error) {
        spring.rollBack(error);
        if (causes(error).anyMatch(
                cause -> cause instanceof SQLException sql && IN_FAILED_TRANSACTION.equals(sql.getSQLState()))) {
            settings.warnOnce("it or a service has caught an error of PostgreSQL, which still rolls back the whole "
                + "delivery. Avoid the error, as with ON CONFLICT DO NOTHING, or catch it around the first service");
        }
        if (!settings.isTransactional
                && causes(error).anyMatch(cause -> cause.getClass().getSimpleName().contains("OptimisticLock"))) {
            settings.warnOnce("a failed optimistic lock also rolls back its earlier saves. If one of those has made "
                + "the entity stale, every retry fails too, so go on with the entity that a save returns");
        }
        try {
            call.rollBack(error);
        } catch (CommittedException committed) {
            return false;
        } catch (HandfastException failed) {
            error.addSuppressed(failed);
        }
        return true;
    }

    private static Stream<Throwable> causes(Throwable error) {
        return Stream.iterate(error, Objects::nonNull, Throwable::getCause).limit(CAUSES_MAX);
    }

    /** Ends the session's transaction first, so that the sends of other callbacks follow its messages. */
    private final class CommitSession implements Callbacks.First {
        @Override
        public void afterCommit() {
            database.afterCommit();
            // A program's callback may send with any client or thread, or expect this transaction's messages to be
            // there.
            if (failure == null && !Callbacks.hasOfProgram() && goesOn.getAsBoolean()) {
                transaction.allowCommitAhead();
            }
            try {
                session.commit();
            } catch (JMSException error) {
                // The database has committed, so the other callbacks still have to run. As a JMSException, it would
                // make the container close the sessions of all its listeners.
                fail(JmsUtils.convertJmsAccessException(error));
            }
            transaction.sendAtOnce();
        }

        @Override
        public void afterCompletion(int status) {
            transaction.sendAtOnce();
            if (status != STATUS_COMMITTED && database != null) {
                database.rollBackIfLeftOpen(transaction::undoWithin);
            }
        }
    }
}
