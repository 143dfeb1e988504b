package handfast.jms;

import handfast.Stop;
import java.util.ArrayList;
import java.util.List;
import java.util.function.BooleanSupplier;
import java.util.function.Predicate;

/**
 * The threads that are receiving a message of one session, or are passing one to a listener. Stopping a connection and
 * closing anything both end the waits of these threads, and then wait for them.
 */
final class Turns {
    /** The right of one thread to take one message for a consumer. */
    final class Turn implements AutoCloseable {
        private final JmsConsumer consumer;
        private final boolean isForListener;
        private final Thread thread = Thread.currentThread();
        private final Stop stop = new Stop();
        private boolean inListener;

        private Turn(JmsConsumer consumer, boolean isForListener) {
            this.consumer = consumer;
            this.isForListener = isForListener;
        }

        Stop stop() {
            return stop;
        }

        void enterListener() {
            synchronized (Turns.this) {
                inListener = true;
                Turns.this.notifyAll();
            }
        }

        @Override
        public void close() {
            synchronized (Turns.this) {
                active.remove(this);
                Turns.this.notifyAll();
            }
        }
    }

    private final List<Turn> active = new ArrayList<>();
    private boolean started;
    private boolean closing;
    /** The calls of {@link #holdListeners} that have not been followed by {@link #resumeListeners}. */
    private int holds;

    /**
     * Waits until the connection is started. Returns null if the time is up first, or if the consumer or the session
     * closes. A listener passes {@code evenIfStopped}, because a stop waits for it.
     */
    synchronized Turn take(JmsConsumer consumer, Deadline deadline, boolean evenIfStopped) throws InterruptedException {
        return take(new Turn(consumer, false), deadline, () -> started || evenIfStopped);
    }

    /** The same for the next message of a listener, which also waits while the listeners are held. */
    synchronized Turn takeForListener(JmsConsumer consumer) throws InterruptedException {
        return take(new Turn(consumer, true), Deadline.never(), () -> started && holds == 0);
    }

    private Turn take(Turn turn, Deadline deadline, BooleanSupplier isAllowed) throws InterruptedException {
        while (!closing && !turn.consumer.isClosed()) {
            if (isAllowed.getAsBoolean()) {
                active.add(turn);
                return turn;
            }
            if (deadline.hasPassed()) {
                return null;
            }
            wait(Math.max(1, deadline.left().toMillis()));
        }
        return null;
    }

    /** Ends the listeners' receive, and begins none until {@link #resumeListeners}. A running listener goes on. */
    synchronized void holdListeners() {
        holds++;
        endWaits(turn -> turn.isForListener);
        await(turn -> turn.isForListener && !turn.inListener);
    }

    synchronized void resumeListeners() {
        holds--;
        notifyAll();
    }

    /** Sleeps, but not beyond the beginning of a close. */
    synchronized void pause(Deadline deadline) throws InterruptedException {
        while (!closing && !deadline.hasPassed()) {
            wait(Math.max(1, deadline.left().toMillis()));
        }
    }

    synchronized void setStarted(boolean value) {
        started = value;
        endWaits(turn -> !value);
    }

    synchronized void beginClosing() {
        closing = true;
        endWaits(turn -> true);
    }

    synchronized boolean isClosing() {
        return closing;
    }

    /** Waits for the other threads after a stop or {@link #beginClosing}. */
    synchronized void awaitAll() {
        await(turn -> turn.stop.isStopped());
    }

    /** Waits for the other threads of a consumer that has been marked as closed. */
    synchronized void finish(JmsConsumer consumer) {
        endWaits(turn -> turn.consumer == consumer);
        await(turn -> turn.consumer == consumer);
    }

    /** Makes waiting threads look at the listeners again. Does not wait for a listener that is running. */
    synchronized void restart() {
        endWaits(turn -> true);
        await(turn -> turn.stop.isStopped() && !turn.inListener);
    }

    private void endWaits(Predicate<Turn> which) {
        active.stream().filter(which).forEach(turn -> turn.stop.stop());
        notifyAll();
    }

    private void await(Predicate<Turn> which) {
        Monitors.await(this, () -> hasNoOther(which));
    }

    private boolean hasNoOther(Predicate<Turn> which) {
        return active.stream().noneMatch(turn -> turn.thread != Thread.currentThread() && which.test(turn));
    }
}
