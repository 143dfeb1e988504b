package handfast.jms;

import handfast.Backoff;
import handfast.Blame;
import handfast.Handfast;
import handfast.SqlExecutor;
import handfast.Transaction;
import jakarta.jms.Destination;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.TemporaryQueue;
import jakarta.jms.TemporaryTopic;
import java.time.Duration;
import java.util.HashSet;
import java.util.Objects;
import java.util.Set;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/**
 * Ties the transaction of a transacted session to that of a database, as {@link Transaction#within} does. It is meant
 * for listener containers, such as that of {@code handfast-spring}. The session's {@code commit} follows the database's
 * commit, and learns the outcome. The methods throw the unchecked exceptions of {@link Transaction}.
 */
public final class SessionTransaction {
    private static final ThreadLocal<SessionTransaction> BOUND = new ThreadLocal<>();
    private static final ThreadLocal<Duration> TIMEOUT = ThreadLocal.withInitial(() -> Duration.ZERO);
    private static final String SENDS_ROLLED_BACK = "a session has rolled back sends that had joined another "
        + "transaction; for a transaction of its own, create it with a second HandfastConnectionFactory";

    private final JmsSession session;
    private final LocalWork work;
    /** The transaction that has received the message. It is null if that had ended before {@link #of}. */
    private final Transaction receiving;
    /** Where the sender of the received message awaits a reply, or null. */
    private final Destination requester;
    /** The other transacted sessions that have sent in this transaction since their last commit. */
    private final Set<JmsSession> uncommitted = new HashSet<>();
    private Transaction enlisted;
    /** Takes the sends between the prepare and the end of the database's transaction. */
    private LateSends late;
    /** Set by the prepare. */
    private BooleanSupplier isDatabaseOpen;
    private boolean sendsAtOnce;
    /** Such a send may be in another session, which commits right after this one. */
    private boolean hasSentApart;
    private BooleanSupplier isSuspended = () -> false;
    private Consumer<Throwable> observer = error -> { };

    private SessionTransaction(JmsSession session, LocalWork work, Destination requester) {
        this.session = session;
        this.work = work;
        receiving = work.current();
        this.requester = requester;
    }

    /**
     * Finds the session through a message that it has received, because pools wrap sessions.
     *
     * @throws JMSException unless the message is from a transacted session of this provider, without XA
     */
    public static SessionTransaction of(Message received) throws JMSException {
        if (received instanceof JmsMessage own && own.session() != null
                && own.session().work() instanceof LocalWork work && work.sendsInTransaction()) {
            return new SessionTransaction(own.session(), work, own.getJMSReplyTo());
        }
        throw new JMSException("the message is not from a transacted session of a HandfastConnectionFactory; "
                + "use that factory, without XA");
    }

    /**
     * Gives this thread's transacted receives a {@linkplain handfast.ReceiveOptions#withHandlerTimeout timeout},
     * however their session is wrapped. Zero removes it.
     */
    public static void setTimeoutOfReceives(Duration timeout) {
        TIMEOUT.set(Objects.requireNonNull(timeout, "timeout"));
    }

    static Duration timeoutOfReceive() {
        return TIMEOUT.get();
    }

    /** Returns a value that is equal for all deliveries of the session's latest message, but not for its copies. */
    public Object messageKey() {
        return work.lastMessage();
    }

    /** See {@link Transaction#isHeld}. */
    public boolean isHeld() {
        Transaction open = work.current();
        return open != null && open.isHeld();
    }

    /** See {@link Transaction#ending}. */
    public Backoff.Ending ending() {
        return receiving == null ? Backoff.Ending.OUTAGE : receiving.ending();
    }

    /** See {@link Transaction#isLost}. */
    public boolean isLost() {
        return session.isClosed() || work.isLost();
    }

    /**
     * Makes this thread's sends join the transaction until {@link #unbindThread}, from every session of the same
     * connection factory and key, however they are wrapped. Another session keeps a send if its own transaction has
     * received or is an XA branch, or if it will wait for the reply at a temporary queue of its own connection.
     */
    public void bindThread() {
        BOUND.set(this);
    }

    /** Keeps the bound thread's sends apart while the framework has suspended the database's transaction. */
    public void sendApartWhile(BooleanSupplier value) {
        isSuspended = value;
    }

    /**
     * Shows the observer each failure of a send on the bound thread, unless its sends stay apart: of a session of the
     * same connection factory and key, and of {@link Handfast#within}. The program or its framework may catch these.
     */
    public void observeFailedSends(Consumer<Throwable> value) {
        observer = error -> {
            if (!isApart()) {
                value.accept(error);
            }
        };
        Handfast.observeFailuresOfWithin(observer);
    }

    /** Follows the end of the database's transaction. The sends that would have joined are durable when they return. */
    public void sendAtOnce() {
        sendsAtOnce = true;
        uncommitted.clear();
    }

    private boolean isApart() {
        return sendsAtOnce || isSuspended.getAsBoolean();
    }

    /** Ends the effects of {@link #bindThread} and {@link #sendAtOnce} on this thread, if there are any. */
    public static void unbindThread() {
        BOUND.remove();
        Handfast.observeFailuresOfWithin(null);
    }

    static boolean isBound(JmsSession session) {
        SessionTransaction bound = BOUND.get();
        return bound != null && bound.session == session;
    }

    /** Runs a send, or a call that a send needs, and reports its failure to the thread's transaction. */
    static <T> T observed(JmsConnection connection, Errors.Call<T> call) throws JMSException {
        try {
            return call.call();
        } catch (Throwable error) {
            OuterTransaction outer = connection.outerTransaction();
            SessionTransaction bound = BOUND.get();
            if (outer != null) {
                outer.fail(error);
            } else if (bound != null && connection.hasOriginOf(bound.session.connection())) {
                bound.observer.accept(error);
            }
            throw error;
        }
    }

    /** Refuses a receive that would commit apart from the database's transaction which takes the thread's sends. */
    static void checkReceive(JmsSession receiver, Destination source) throws JMSException {
        if (isBound(receiver) || source instanceof TemporaryQueue || source instanceof TemporaryTopic) {
            return;
        }
        OuterTransaction outer = receiver.connection().outerTransaction();
        SessionTransaction bound = BOUND.get();
        boolean isInListener = bound != null && bound.enlisted != null && !bound.isApart()
            && receiver.connection().hasOriginOf(bound.session.connection());
        if (outer == null ? isInListener : outer.isOpen()) {
            throw new jakarta.jms.IllegalStateException("a receive from " + source + " would not commit with the "
                + "database's transaction; receive in a listener or in its own session. To receive apart, use a second "
                + "HandfastConnectionFactory, such as that of the starter's bean ImmediateSends");
        }
    }

    /** Returns what takes a send that the current thread makes in this session. */
    static Work workOfSend(JmsSession sender, Destination replyTo) throws JMSException {
        SessionTransaction bound = BOUND.get();
        Work chosen = chooseWork(bound, sender, replyTo);
        if (bound != null && chosen != bound.work && chosen != bound.late) {
            // This send must not overtake those of the listener's earlier messages.
            bound.work.awaitOutcomes();
            bound.hasSentApart = true;
        }
        return chosen;
    }

    private static Work chooseWork(SessionTransaction bound, JmsSession sender, Destination replyTo)
            throws JMSException {
        Work own = sender.work();
        if ((bound == null || sender != bound.session) && (own.bindsSends() || awaitsReply(bound, sender, replyTo))) {
            return own;
        }
        OuterTransaction outer = sender.connection().outerTransaction();
        if (outer != null) {
            if (own.sendsInTransaction() && (sender.outer == null || !sender.outer.isOpen())) {
                sender.outer = outer;
            }
            return new OuterSends(sender.connection().client(), outer);
        }
        if (bound == null || !sender.connection().hasOriginOf(bound.session.connection())) {
            return own;
        }
        if (bound.isApart()) {
            return bound.apart(sender);
        }
        boolean isPrepared = bound.isDatabaseOpen != null;
        if (isPrepared && !bound.isDatabaseOpen.getAsBoolean()) {
            // The session commits only after this callback.
            Errors.runChecked(() -> sender.connection().client().outcome(bound.enlisted.id()));
            return bound.apart(sender);
        }
        if (sender != bound.session && own.sendsInTransaction()) {
            bound.uncommitted.add(sender);
        }
        return isPrepared ? bound.late : bound.work;
    }

    private Work apart(JmsSession sender) throws JMSException {
        if (late != null) {
            late.awaitOutcomes();
        }
        return new Work(sender.connection().client());
    }

    /** A request that is only passed on has its first sender's queue. */
    private static boolean awaitsReply(SessionTransaction bound, JmsSession sender, Destination replyTo)
            throws JMSException {
        return replyTo instanceof TemporaryQueue queue && (bound == null || !queue.equals(bound.requester))
            && sender.connection().destinations().owns(queue.getQueueName());
    }

    /**
     * Sends that have joined cannot be undone alone, so the rollback of their session dooms the transaction. After the
     * prepare, only an exception can keep the database from committing.
     */
    static void noteEnd(JmsSession sender, boolean commits) throws JMSException {
        OuterTransaction outer = sender.outer;
        sender.outer = null;
        if (outer != null && !commits) {
            outer.fail(new IllegalStateException(SENDS_ROLLED_BACK));
        }
        SessionTransaction bound = BOUND.get();
        if (bound != null && bound.uncommitted.remove(sender) && !commits) {
            var error = new IllegalStateException(SENDS_ROLLED_BACK);
            if (bound.isDatabaseOpen != null) {
                throw Errors.translate(error);
            }
            bound.work.doom(error);
        }
    }

    /** Keeps the session from committing by itself, for a container that calls {@link #enlistWithin} only later. */
    public void expectWithin() {
        if (enlisted == null) {
            enlisted = work.expectWithin();
            Transaction.expectSeparateWork();
        }
    }

    /**
     * See {@link Transaction#markSends}. The returned call also ends a {@link #sendAtOnce} since the mark. Call
     * {@link #expectWithin} first.
     */
    public BooleanSupplier markSends() {
        BooleanSupplier discard = enlisted.markSends();
        Set<JmsSession> earlier = Set.copyOf(uncommitted);
        return () -> {
            sendsAtOnce = false;
            uncommitted.clear();
            uncommitted.addAll(earlier);
            return discard.getAsBoolean();
        };
    }

    /** See {@link Transaction#undoWithin}. */
    public void undoWithin() {
        enlisted.undoWithin();
    }

    /** See {@link Transaction#restartWithin}. */
    public void restartWithin() {
        enlisted.restartWithin();
    }

    /** See {@link Transaction#enlistWithinAsWorker}. */
    public void enlistWithin(String resource, SqlExecutor executor) {
        expectWithin();
        enlisted.enlistWithinAsWorker(resource, executor);
        late = new LateSends(session.connection().client(), resource, executor);
    }

    /**
     * See {@link Transaction#prepareWithin}. Call it after the framework's callbacks where possible. A later send that
     * fails only throws, and the container must then roll back the database.
     *
     * @param isOpen tells whether the database's transaction has yet to end, so that a later send can commit with it
     */
    public void prepareWithin(BooleanSupplier isOpen) {
        if (late == null) {
            throw new IllegalStateException("there is nothing to prepare; enlistWithin must succeed first");
        }
        work.prepareWithin(enlisted);
        isDatabaseOpen = isOpen;
    }

    /**
     * Lets the session's {@code commit} return before the outcome is known, as {@link Transaction#commitAndBegin} does.
     * Call it only if the database has confirmed its commit, and the session is about to receive again.
     */
    public void allowCommitAhead() {
        if (!hasSentApart) {
            work.allowCommitAhead();
        }
    }

    /** Rolls back the session, with the blame that {@link Transaction#rollback(Throwable)} finds in the exception. */
    public void rollback(Throwable cause) {
        Objects.requireNonNull(cause, "cause");
        work.rollback(open -> open.rollback(cause));
    }

    /** See {@link Transaction#rollback(Blame, String)}. */
    public void rollback(Blame blame, String reason) {
        work.rollback(open -> open.rollback(blame, reason));
    }

    /** See {@link Transaction#rollbackForBadMessage}. */
    public void rollbackForBadMessage(Throwable cause) {
        Objects.requireNonNull(cause, "cause");
        work.rollback(open -> open.rollbackForBadMessage(cause));
    }
}
