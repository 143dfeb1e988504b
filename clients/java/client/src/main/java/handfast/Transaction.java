package handfast;

import java.sql.Connection;
import java.util.List;
import java.util.Objects;
import java.util.function.BooleanSupplier;
import javax.sql.DataSource;

/**
 * Receives messages, changes databases and sends messages, all or nothing. Use it in a try-with-resources statement:
 * {@link #close} rolls back unless {@link #commit} came before.
 */
public final class Transaction extends QueueOperations implements AutoCloseable {
    /**
     * The body of {@link #within}, if it returns a value.
     *
     * @param <T> the value
     * @param <E> its checked exception
     */
    @FunctionalInterface
    public interface Call<T, E extends Exception> {
        T call() throws E;
    }

    /**
     * The body of {@link #within}, if it returns nothing.
     *
     * @param <E> its checked exception
     */
    @FunctionalInterface
    public interface Action<E extends Exception> {
        void run() throws E;
    }

    /**
     * The result of {@link #commitAndReceive}.
     *
     * @param transaction has begun, and must be ended like any other
     * @param message has been received in that transaction
     */
    public record Next(Transaction transaction, Received message) {
        /** Returns the message, on which the calling thread works from now on. */
        @Override
        public Received message() {
            transaction.work.noteReceive();
            return message;
        }
    }

    private final Work work;

    Transaction(Work work) {
        super(null);
        this.work = work;
    }

    @Override
    Work work() {
        return work;
    }

    /** Returns the ID that the server's tools show, or null until a call has begun the transaction. */
    public String id() {
        return work.id();
    }

    /** Returns whether its messages stay locked after a {@linkplain ReceiveOptions#withHandlerTimeout timeout}. */
    public boolean isHeld() {
        return work.isHeld();
    }

    /**
     * Asks whether the server has given up this open transaction, as in a restart. Any thread may call it.
     *
     * @throws RequestException if the server does not answer
     */
    public boolean isLost() {
        return work.isLost();
    }

    /** Tells a {@link Backoff} what has followed from a failure of this transaction. */
    public Backoff.Ending ending() {
        return work.ending();
    }

    /** Returns the queues of the queue manager that is registered under this name. It joins on first use. */
    public QueueOperations queues(String resource) {
        return new QueueOperations(Objects.requireNonNull(resource, "resource")) {
            @Override
            Work work() {
                return work;
            }
        };
    }

    /**
     * Ties this transaction to an open transaction of a registered database, which the caller or a framework commits
     * or rolls back. Once the body has returned, the messages follow that decision, and queue operations are refused.
     * Call {@link #commit} after the database's commit to learn the outcome.
     *
     * <p>After any exception, roll back first the database's transaction, and then this one.
     *
     * @param executor runs Handfast's statements in the database's transaction: before and after the body, and at each
     *     send. Another thread's send uses it only if it has captured a {@code Connection} or a {@code Statement}, and
     *     otherwise outlasts a rollback to a savepoint
     * @throws JoinException if the first statements fail
     * @throws RolledBackException if the transaction cannot commit, or if this method was called before
     */
    public <T, E extends Exception> T within(String resource, SqlExecutor executor, Call<T, E> body) throws E {
        Objects.requireNonNull(body, "body");
        enlistWithin(resource, executor);
        T result;
        try {
            result = body.call();
        } catch (Throwable error) {
            work.failPart("the body of within", error);
            throw error;
        }
        prepareWithin();
        return result;
    }

    /** The same for a body without a value. */
    public <E extends Exception> void within(String resource, SqlExecutor executor, Action<E> body) throws E {
        Objects.requireNonNull(body, "body");
        within(resource, executor, () -> {
            body.run();
            return null;
        });
    }

    /** Does what {@link #within} does before its body, for a framework that has hooks in place of a callback. */
    public void enlistWithin(String resource, SqlExecutor executor) {
        work.enlistWithin(
            Objects.requireNonNull(resource, "resource"), Objects.requireNonNull(executor, "executor"), false);
    }

    /**
     * The same for a listener container that owns the database's transaction. The database then enforces this
     * transaction's timeout, and stores nothing after a deadlock. Call {@link #undoWithin} after any failure.
     */
    public void enlistWithinAsWorker(String resource, SqlExecutor executor) {
        work.enlistWithin(
            Objects.requireNonNull(resource, "resource"), Objects.requireNonNull(executor, "executor"), true);
    }

    /**
     * Precedes each rollback of the database after {@link #enlistWithinAsWorker}. It restores the session's settings,
     * and finds writes that no rollback undoes.
     */
    public void undoWithin() {
        work.undoWithin();
    }

    /**
     * Runs the statements of {@link #enlistWithin} again, after the caller has rolled back the database's transaction
     * and has begun another. Nothing may have been committed in between. That rollback undoes the sends as one to a
     * savepoint does. It is meant for listener containers.
     */
    public void restartWithin() {
        work.restartWithin();
    }

    /**
     * Until this thread's next receive, lets a client's {@code within} commit apart from the received message. A
     * redelivery repeats that work.
     */
    public static void expectSeparateWork() {
        Unjoined.forgetReceive();
    }

    /** Keeps later sends from running a statement at the database. A savepoint's rollback then does not undo them. */
    public void expectNoSavepoints() {
        work.expectNoSavepoints();
    }

    /** Does what {@link #within} does after its body. Call it just before the database's commit. */
    public void prepareWithin() {
        work.prepareWithin();
    }

    /**
     * Adds a registered database to the transaction, on a connection that is outside of a transaction and stays open
     * until this one has ended. Its settings are restored then. If a framework commits, use {@link #within} instead.
     *
     * @return the connection for the work, which refuses {@code commit} and {@code rollback}, and ignores {@code close}
     *     and {@code setAutoCommit}. After a refused {@code rollback}, this transaction can only be rolled back
     */
    public Connection join(String resource, Connection connection) {
        Objects.requireNonNull(connection, "connection");
        return work.join(Objects.requireNonNull(resource, "resource"), () -> connection, false, null);
    }

    /** The same with a connection that the transaction takes from a pool, and returns at its end. */
    public Connection join(String resource, DataSource pool) {
        return work.join(Objects.requireNonNull(resource, "resource"), pool::getConnection, true, null);
    }

    /** Joins a connection with an isolation level, which cannot be set later. */
    public Connection join(String resource, Connection connection, Isolation isolation) {
        Objects.requireNonNull(connection, "connection");
        Objects.requireNonNull(isolation, "isolation");
        return work.join(Objects.requireNonNull(resource, "resource"), () -> connection, false, isolation);
    }

    /** The same with a connection from a pool. */
    public Connection join(String resource, DataSource pool, Isolation isolation) {
        Objects.requireNonNull(isolation, "isolation");
        return work.join(Objects.requireNonNull(resource, "resource"), pool::getConnection, true, isolation);
    }

    /** Adds a service that is registered as a participant. Returns the name of its branch, to be passed to it. */
    public String enlist(String resource) {
        return work.enlist(Objects.requireNonNull(resource, "resource"));
    }

    /**
     * Returns a token with which one other process can {@link Handfast#joinTransaction join}, once. The commit rolls
     * back unless that process has finished.
     */
    public String export() {
        return work.export();
    }

    /**
     * Sends a message with the commit, behind those of {@link #send}, which saves a round trip. If the server refuses
     * the message, the commit rolls back.
     */
    public void sendWithCommit(String queue, Message message) {
        work.tracing().send(queue, List.of(Objects.requireNonNull(message, "message")), traced -> {
            work.sendWithCommit(Copies.of(queue, traced));
            return null;
        });
    }

    /**
     * Returns a call that goes with a rollback of the database's work from now on. It discards what that rollback does
     * not undo: messages that {@link #sendWithCommit} has kept before the database took part. It does nothing and
     * returns false if such a send has reached the server, or if a message has been received, in the meantime.
     */
    public BooleanSupplier markSends() {
        return work.markSends();
    }

    /** Sends now what {@link #sendWithCommit} has kept. After a refusal the transaction can only be rolled back. */
    public void flush() {
        work.flushNow();
    }

    /**
     * Commits, and returns once that is durable. After {@link #within}, it asks what the database has done.
     *
     * @throws RolledBackException if no message was consumed or sent
     * @throws UnknownOutcomeException if the response was lost, and the outcome was not found within 15 seconds; or if
     *     the database's transaction around {@link #within} is still open
     * @throws HeuristicException if a resource has ended otherwise than decided
     */
    public void commit() {
        work.commit();
    }

    /**
     * Commits as {@link #commit} does, and in the same round trip tries to receive the next message of a queue that
     * this transaction has received from, in a new transaction with the same timeout. That receive never waits.
     * If the commit fails, its message returns without blame.
     *
     * @return null if the caller has to receive as usual. That does not mean that the queue is empty: the message may
     *     be large or have failed before, other receives may be waiting, or this transaction may have a resource
     */
    public Next commitAndReceive(String queue) {
        return work.commitAndReceive(QueueNames.one(queue));
    }

    /**
     * Commits, and returns a new transaction with the same timeout, which must be ended like any other. It is meant for
     * listener containers. After {@link #within}, call it only if the database has confirmed its commit.
     *
     * <p>If the only resource is that of {@code within}, on PostgreSQL, MariaDB or MySQL, this may return before the
     * server has checked the database. Any outcome but a commit is then only logged. The new transaction commits behind
     * this one, and awaits the outcome when a receive finds no message, or when it ends in another way.
     */
    public Transaction commitAndBegin() {
        return new Transaction(work.commitAndBegin());
    }

    /** Waits for the predecessors from {@link #commitAndBegin}, so that a send elsewhere does not overtake theirs. */
    public void awaitEarlierOutcomes() {
        work.awaitEarlierOutcomes();
    }

    /**
     * Ends the work of a transaction from {@link Handfast#joinTransaction}, and prepares its databases. The owner
     * decides the outcome.
     *
     * @throws RolledBackException if the whole transaction was rolled back
     * @throws RequestException if the response was lost, so that the owner may or may not be able to commit
     */
    public void finish() {
        work.finish();
    }

    /**
     * Rolls back, and counts nothing against the received messages. Once {@link #within} has returned, the database
     * decides, so every form of this method may throw a {@link CommittedException} or an
     * {@link UnknownOutcomeException}.
     */
    public void rollback() {
        rollback(Blame.NONE, "");
    }

    /** Rolls back with this blame. A dead letter shows the reason. */
    public void rollback(Blame blame, String reason) {
        Verdict verdict = blame == Blame.NONE ? Verdict.NONE : new Verdict(blame, reason);
        work.checkEnded(work.rollBack(() -> verdict, false));
    }

    /**
     * Rolls back because of an exception, unless the transaction has ended. A value that the database has refused
     * counts as {@link Blame#MESSAGE}, an outage or interrupt as {@link Blame#NONE}, and all else as
     * {@link Blame#UNKNOWN}. A {@link RejectException} or {@link RetryAfterException} among the causes decides instead.
     */
    public void rollback(Throwable cause) {
        work.rollBack(Objects.requireNonNull(cause, "cause"), false);
    }

    /** The same for an exception from parsing a message, with {@link Blame#MESSAGE} in place of an unknown cause. */
    public void rollbackForBadMessage(Throwable cause) {
        work.rollBack(Objects.requireNonNull(cause, "cause"), true);
    }

    /**
     * Rolls back, unless the transaction has ended. If the last call of the transaction or of a joined connection has
     * failed, its exception counts as for {@link #rollback(Throwable)}. Otherwise the blame is {@link Blame#UNKNOWN}.
     * A transaction that has committed with the database of {@link #within} stays committed.
     */
    @Override
    public void close() {
        try {
            work.rollBack(() -> work.verdict(null), true);
        } catch (CommittedException committed) {
            // The transaction has ended.
        }
    }

    /** {@code anyway}: returns the message whatever the outcome of the commit. */
    Received receiveAndCommit(String queue, ReceiveOptions options, boolean anyway) {
        Received message = null;
        try {
            message = receive(queue, options);
            commit();
        } catch (NotCommittedException error) {
            if (!anyway) {
                throw error instanceof UnknownOutcomeException unknown ? unknown.with(message) : error;
            }
        } finally {
            work.rollBack(() -> Verdict.NONE, false);
        }
        return message;
    }
}
