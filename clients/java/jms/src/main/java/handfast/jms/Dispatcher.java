package handfast.jms;

import handfast.RequestedRollbackException;
import handfast.Tracing;
import jakarta.jms.IllegalStateException;
import jakarta.jms.InvalidDestinationException;
import jakarta.jms.JMSException;
import jakarta.jms.MessageListener;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * The thread that calls the message listeners of one session, one at a time. With several listeners it waits on each
 * queue in turn. It is no daemon: a program that only listens keeps running.
 */
final class Dispatcher {
    private static final ThreadLocal<JmsSession> CURRENT = new ThreadLocal<>();
    /** The time in which an idle session with several listeners asks all their queues. */
    private static final long ROUND_MS = 50;
    private static final long PAUSE_AFTER_FAILURE_MS = 500;

    private final JmsSession session;
    private final Set<JmsConsumer> listening = new LinkedHashSet<>();
    private boolean running;

    // Only the dispatching thread uses these.
    private final Map<JmsConsumer, JMSException> failing = new HashMap<>();
    private boolean recovered;

    Dispatcher(JmsSession session) {
        this.session = session;
    }

    /** Returns the session whose listener the current thread is running, or null. */
    static JmsSession current() {
        return CURRENT.get();
    }

    synchronized void add(JmsConsumer consumer) {
        listening.add(consumer);
        if (!running) {
            running = true;
            Thread thread = new Thread(this::run, "handfast-jms-listener");
            thread.setDaemon(false);
            thread.start();
        }
    }

    synchronized void remove(JmsConsumer consumer) {
        listening.remove(consumer);
    }

    /** Makes the running listener's message come again, in a session that acknowledges automatically. */
    void recoverCurrent() {
        if (current() == session) {
            recovered = true;
        }
    }

    private synchronized int count() {
        return listening.size();
    }

    private synchronized List<JmsConsumer> nextRound() {
        running = !listening.isEmpty() && !session.turns().isClosing();
        return running ? List.copyOf(listening) : List.of();
    }

    private void run() {
        CURRENT.set(session);
        boolean idle = false;
        for (List<JmsConsumer> round = nextRound(); !round.isEmpty(); round = nextRound()) {
            boolean delivered = false;
            try {
                for (JmsConsumer consumer : round) {
                    delivered |= serve(consumer, idle && !delivered);
                }
                if (failing.keySet().containsAll(round)) {
                    session.turns().pause(Deadline.in(PAUSE_AFTER_FAILURE_MS));
                }
            } catch (InterruptedException interrupt) {
                Errors.LOG.log(System.Logger.Level.DEBUG, "a listener's thread ends only with its session");
            }
            idle = !delivered;
        }
    }

    /** Returns whether there was a message. A failure is reported once, and the consumer is tried again. */
    private boolean serve(JmsConsumer consumer, boolean idle) throws InterruptedException {
        try (Turns.Turn turn = session.turns().takeForListener(consumer)) {
            MessageListener listener = consumer.listener();
            if (turn == null || listener == null) {
                return false;
            }
            // A listener that is added from now on ends this turn's wait.
            int count = count();
            Deadline deadline = count <= 1 ? Deadline.never() : Deadline.in(idle ? 1 + ROUND_MS / count : 0);
            Delivery delivery = consumer.take(deadline, turn.stop());
            if (delivery != null) {
                JmsMessage message = decode(consumer, delivery);
                // A branch can start or end as soon as the turn is in its listener.
                session.work().enterListener();
                turn.enterListener();
                session.work().leaveListener(delivery, deliver(delivery, message, listener));
            }
            failing.remove(consumer);
            return delivery != null;
        } catch (JMSException error) {
            report(consumer, error);
        } catch (RuntimeException | Error error) {
            report(consumer, unexpected(error));
        }
        return false;
    }

    /** A message that the listener does not get must neither stay locked nor be committed. */
    private JmsMessage decode(JmsConsumer consumer, Delivery delivery) throws JMSException {
        try {
            return consumer.decode(delivery);
        } catch (RuntimeException | Error error) {
            session.work().refuse(delivery, unexpected(error));
            throw error;
        }
    }

    private static JMSException unexpected(Throwable cause) {
        JMSException error = new IllegalStateException("the provider has failed with " + cause + "; it tries again");
        error.initCause(cause);
        return error;
    }

    private void report(JmsConsumer consumer, JMSException error) {
        if (!Thread.interrupted() && isNews(error, failing.put(consumer, error))) {
            session.connection().reportListenerFailure(error);
        } else if (error.getCause() instanceof InvalidDestinationException) {
            // The gap in a subscription follows the lost connection that has been reported.
            Errors.LOG.log(System.Logger.Level.WARNING, error.getMessage());
        }
    }

    /** The loss of a queue or subscription is reported also after another failure, such as a lost connection. */
    private static boolean isNews(JMSException error, JMSException previous) {
        return previous == null || error.getClass() != previous.getClass()
                && (error instanceof InvalidDestinationException || error instanceof IllegalStateException);
    }

    /** Returns null unless the message has to come again. */
    private Errors.Action deliver(Delivery delivery, JmsMessage message, MessageListener listener) {
        recovered = false;
        try {
            Tracing.process(session.connection().client(), delivery.received(), () -> listener.onMessage(message));
        } catch (Throwable error) {
            RequestedRollbackException requested = RequestedRollbackException.find(error);
            if (requested != null) {
                // In a session with one transaction, the program's next commit would consume the message.
                return session.work() instanceof LocalWork shared
                    ? () -> shared.rollback(open -> open.rollback(requested)) : () -> delivery.abandon(requested);
            }
            Errors.LOG.log(System.Logger.Level.WARNING, "the listener has failed on " + message, error);
            return () -> delivery.abandon(error);
        } finally {
            Thread.interrupted();
        }
        return recovered ? () -> delivery.abandon(Work.RECOVERED) : null;
    }
}
