package handfast.jms;

import handfast.Blame;
import handfast.Handfast;
import handfast.HandfastException;
import handfast.ReceiveOptions;
import handfast.Received;
import handfast.RefusedException;
import handfast.SendOptions;
import handfast.Stop;
import handfast.Transaction;
import handfast.WaitInterruptedException;
import jakarta.jms.JMSException;
import jakarta.jms.TransactionInProgressException;
import jakarta.jms.TransactionRolledBackException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.ReentrantLock;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/**
 * The one transaction of a transacted session, or of the receives of a session with CLIENT_ACKNOWLEDGE. Programs often
 * commit or send while a listener's thread waits for a message, so these calls end that wait first.
 */
final class LocalWork extends Work {
    /** A receive of another thread gets its turn after this time. */
    private static final Duration WAIT_MAX = Duration.ofSeconds(1);

    private final boolean transacted;
    private final Prefetch prefetch;
    private final ReentrantLock lock = new ReentrantLock(true);
    /** The number of calls that are about to take the lock from a receive. */
    private final AtomicInteger urgent = new AtomicInteger();
    private volatile Stop waiting;
    private volatile Transaction transaction;
    /** The next transaction, from a commit that has not waited for its outcome (P157), or null. */
    private volatile Transaction successor;
    private boolean commitsAhead;
    private boolean hasWork;
    private volatile boolean hasReceived;
    /** The transaction follows a database's, and so must not end before that has. */
    private boolean isWithin;
    private volatile boolean awaitsPrepare;
    /** Why work has been lost since the last commit or rollback. Later work must then not commit without it. */
    private volatile RuntimeException lost;
    /** The queue and id of the latest received message. */
    private volatile List<String> lastMessage;

    LocalWork(Handfast client, boolean transacted, long prefetchMs) {
        super(client);
        this.transacted = transacted;
        prefetch = new Prefetch(transacted ? prefetchMs : 0);
    }

    private Transaction transaction() {
        if (transaction == null) {
            transaction = successor == null ? begin() : successor;
            successor = null;
        }
        return transaction;
    }

    @Override
    Delivery receive(Source source, Duration wait, Stop stop) throws JMSException {
        lock.lock();
        try {
            waiting = stop;
            if (urgent.get() > 0) {
                return null;
            }
            Duration timeout = SessionTransaction.timeoutOfReceive();
            if (!timeout.isZero()) {
                prefetch.release();
            }
            Transaction.Next next = prefetch.take(source);
            if (next != null) {
                transaction = next.transaction();
            }
            ReceiveOptions options =
                source.options(wait.compareTo(WAIT_MAX) < 0 ? wait : WAIT_MAX, stop).withHandlerTimeout(timeout);
            Received received = next == null ? transaction().receive(source.queue(), options) : next.message();
            if (received == null) {
                return null;
            }
            hasWork = true;
            hasReceived = true;
            lastMessage = List.of(source.queue(), received.id());
            return new Delivery(received, null);
        } catch (WaitInterruptedException interrupted) {
            throw Errors.translate(interrupted);
        } catch (HandfastException error) {
            throw lose(error);
        } catch (IllegalStateException prepared) {
            throw Errors.translate(prepared);
        } finally {
            waiting = null;
            lock.unlock();
        }
    }

    List<String> lastMessage() {
        return lastMessage;
    }

    /** Returns null between transactions. */
    Transaction current() {
        return transaction;
    }

    /** A transaction that the program has ended itself is not lost. */
    boolean isLost() {
        Transaction open = transaction;
        return open != null && hasReceived ? open.isLost() && open == transaction : lost != null;
    }

    @Override
    void refuse(Delivery delivery, JMSException cause) {
        urgently(() -> {
            lost = new IllegalStateException(cause.getMessage(), cause);
            if (!isWithin) {
                discard();
            }
        });
    }

    @Override
    void pauseReceiving() {
        prefetch.release();
        if (successor != null) {
            awaitOutcomes();
        }
    }

    /** Waits until the server has concluded the session's earlier commits. */
    void awaitOutcomes() {
        urgently(() -> {
            if (successor != null) {
                successor.close();
                successor = null;
            } else if (transaction != null) {
                transaction.awaitEarlierOutcomes();
            }
        });
    }

    @Override
    boolean sendsInTransaction() {
        return transacted;
    }

    @Override
    boolean bindsSends() {
        return transacted && hasReceived;
    }

    @Override
    boolean defersSends() {
        return transacted;
    }

    @Override
    BooleanSupplier watchLastSend() {
        Transaction sending = transacted ? transaction : null;
        return () -> sending != null && sending == transaction;
    }

    @Override
    String send(String queue, handfast.Message message, SendOptions options, boolean timed) throws JMSException {
        if (!transacted) {
            return super.send(queue, message, options, timed);
        }
        addSend(() -> {
            if (options != SendOptions.DEFAULT) {
                // A refusal then fails the commit, also if this is the first send.
                hasWork = true;
                transaction().flush();
                transaction.send(queue, message, options);
                return;
            }
            transaction().sendWithCommit(queue, message);
            if (timed) {
                transaction.flush();
            }
        });
        return null;
    }

    /** Without a database, a refusal for its size leaves the transaction usable, as the specification has it. */
    @Override
    String sendLarge(String queue, handfast.Message message) throws JMSException {
        if (!transacted || isWithin) {
            return super.sendLarge(queue, message);
        }
        addSend(() -> {
            boolean isFlushed = false;
            try {
                transaction().flush();
                isFlushed = true;
                transaction.trySend(queue, message);
            } catch (HandfastException error) {
                if (isFlushed && Errors.isRefusal(error, RefusedException.TOO_LARGE)) {
                    throw Errors.translate(error);
                }
                throw error;
            }
        });
        return null;
    }

    private void addSend(Errors.Action send) throws JMSException {
        lockUrgently();
        try {
            if (!hasReceived) {
                prefetch.release();
            }
            send.run();
            hasWork = true;
        } catch (HandfastException error) {
            throw lose(error);
        } catch (IllegalStateException prepared) {
            throw Errors.translate(prepared);
        } finally {
            lock.unlock();
        }
    }

    /** Returns the transaction, so that the prepare fails if the session has gone on to another one. */
    Transaction expectWithin() {
        lockUrgently();
        try {
            if (lost != null) {
                throw lost;
            }
            prefetch.release();
            hasWork = true;
            isWithin = true;
            awaitsPrepare = true;
            return transaction();
        } finally {
            lock.unlock();
        }
    }

    void prepareWithin(Transaction enlisted) {
        urgently(() -> {
            if (lost != null) {
                throw lost;
            }
            enlisted.prepareWithin();
            awaitsPrepare = false;
        });
    }

    void allowCommitAhead() {
        urgently(() -> commitsAhead = isWithin);
    }

    /** Makes the prepare and the commit fail. */
    void doom(RuntimeException cause) {
        urgently(() -> lost = cause);
    }

    @Override
    void commit() throws JMSException {
        if (awaitsPrepare) {
            throw new TransactionInProgressException("this session commits with the database's transaction, after the "
                + "listener has returned; remove the call of commit");
        }
        lockUrgently();
        try {
            RuntimeException cause = lost;
            if (cause != null) {
                rollback("an earlier part of the JMS transaction has failed: " + cause.getMessage());
                throw Errors.linked(new TransactionRolledBackException("rolled back: " + cause.getMessage()), cause);
            }
            if (commitsAhead) {
                successor = Errors.checked(transaction::commitAndBegin);
            } else if (hasWork) {
                Errors.runChecked(() -> prefetch.commit(transaction));
            }
        } finally {
            discard();
            lock.unlock();
        }
    }

    @Override
    void rollback(String reason) throws JMSException {
        Errors.runChecked(() -> rollback(open -> open.rollback(Blame.UNKNOWN, reason)));
    }

    void rollback(Consumer<Transaction> blaming) {
        urgently(() -> {
            try {
                lost = null;
                if (hasReceived || isWithin) {
                    blaming.accept(transaction);
                }
            } finally {
                discard();
            }
        });
    }

    @Override
    void close() {
        pauseReceiving();
        try {
            rollback("the JMS session was closed");
        } catch (JMSException error) {
            Errors.LOG.log(System.Logger.Level.WARNING, "a session was closed before its transaction ended", error);
        }
    }

    /** Gives up a transaction that has failed. The session goes on in a new one, so that listeners keep running. */
    private JMSException lose(HandfastException error) {
        if (!isWithin) {
            if (hasWork && lost == null) {
                lost = error;
            }
            discard();
        }
        return Errors.translate(error);
    }

    private void discard() {
        if (transaction != null) {
            transaction.close();
        }
        transaction = null;
        hasWork = false;
        hasReceived = false;
        isWithin = false;
        commitsAhead = false;
        awaitsPrepare = false;
    }

    private void urgently(Runnable call) {
        lockUrgently();
        try {
            call.run();
        } finally {
            lock.unlock();
        }
    }

    private void lockUrgently() {
        urgent.incrementAndGet();
        Stop receive = waiting;
        if (receive != null) {
            receive.stop();
        }
        lock.lock();
        urgent.decrementAndGet();
    }
}
