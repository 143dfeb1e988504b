package handfast.jms;

import handfast.Received;
import handfast.Transaction;
import handfast.jms.PoolWork.Loaded;
import jakarta.jms.JMSException;
import jakarta.jms.MessageListener;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;

/** A session's own listener, and the messages that a connection consumer has loaded for {@code Session.run}. */
final class SessionListener {
    private final JmsSession session;
    private final Queue<Loaded> waiting = new ConcurrentLinkedQueue<>();
    private volatile MessageListener listener;

    SessionListener(JmsSession session) {
        this.session = session;
    }

    MessageListener get() {
        return listener;
    }

    void set(MessageListener value) {
        listener = value;
    }

    void load(Loaded loaded) {
        waiting.add(loaded);
    }

    /** Returns false if the session has taken the message already. */
    boolean unload(Loaded loaded) {
        return waiting.remove(loaded);
    }

    void releaseLoaded() {
        for (Loaded loaded = waiting.poll(); loaded != null; loaded = waiting.poll()) {
            loaded.delivery().own().rollback();
        }
    }

    void run() {
        for (Loaded loaded = waiting.poll(); loaded != null; loaded = waiting.poll()) {
            try (Transaction holder = loaded.delivery().own();
                    Turns.Turn turn = session.turns().take(loaded.consumer(), Deadline.in(0), false)) {
                if (turn == null) {
                    holder.rollback();
                } else {
                    turn.enterListener();
                    deliver(loaded);
                }
            } catch (JMSException error) {
                session.connection().reportListenerFailure(error);
            } catch (InterruptedException interrupt) {
                Thread.currentThread().interrupt();
            }
        }
    }

    private void deliver(Loaded loaded) throws JMSException {
        Delivery delivery = loaded.delivery();
        Received received = delivery.received();
        // The server has counted each earlier move into a branch as a delivery too.
        int moves = session instanceof JmsXaSession ? received.deliveries() / 2 : 0;
        JmsMessage message = loaded.consumer().decode(received, moves);
        session.work().process(loaded, () -> session.dispatcher().deliverOnThisThread(delivery, message, listener));
    }
}
