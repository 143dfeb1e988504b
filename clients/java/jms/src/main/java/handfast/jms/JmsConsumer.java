package handfast.jms;

import handfast.Received;
import handfast.Stop;
import jakarta.jms.Destination;
import jakarta.jms.IllegalStateException;
import jakarta.jms.InvalidDestinationException;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageListener;
import jakarta.jms.Queue;
import jakarta.jms.QueueReceiver;
import jakarta.jms.Topic;
import jakarta.jms.TopicSubscriber;
import java.time.Duration;
import java.util.concurrent.atomic.AtomicBoolean;

/** A consumer of the classic API. It receives from a queue, which for a topic is that of its subscription. */
final class JmsConsumer implements QueueReceiver, TopicSubscriber {
    /** Makes the result of a receive. If it fails, a message that would be acknowledged automatically stays. */
    interface Reader<T> {
        T read(Message message) throws JMSException;
    }

    /** The last message that a reader has refused, and how often. By the specification that is no redelivery. */
    private record Unread(String id, int times) {
        int timesOf(Received message) {
            // After a restart the server counts from 0, and marks the message.
            return id.equals(message.id()) && times <= message.deliveries() ? times : 0;
        }
    }

    private final JmsSession session;
    private final Destination destination;
    private final String selector;
    private final boolean noLocal;
    private final AtomicBoolean closed = new AtomicBoolean();
    private volatile Source source;
    private volatile MessageListener listener;
    private volatile Unread unread = new Unread("", 0);

    JmsConsumer(JmsSession session, Destination destination, String selector, boolean noLocal, Source source) {
        this.session = session;
        this.destination = destination;
        this.selector = Selector.normalize(selector);
        this.noLocal = noLocal;
        this.source = source;
    }

    boolean isClosed() {
        return closed.get();
    }

    MessageListener listener() {
        return listener;
    }

    boolean consumesFrom(String name) throws JMSException {
        return Destinations.nameOf(destination).equals(name);
    }

    private void checkOpen() throws IllegalStateException {
        session.checkOpen();
        if (isClosed()) {
            throw new IllegalStateException("the consumer is closed");
        }
    }

    /** Returns null if there is no message, which may be before the deadline. */
    Delivery take(Deadline deadline, Stop stop) throws JMSException {
        if (source.check() == null) {
            return session.work().receive(source, deadline.left(), stop);
        }
        try {
            return takeCopy(source.check(), deadline.left(), stop);
        } catch (InvalidDestinationException gone) {
            source.check().doubtQueue();
            if (source.renewal() == null || gone instanceof RemoteRequest.Refused) {
                throw gone;
            }
            source.release().run();
            source = source.renewal().call();
            throw Errors.linked(new JMSException("the subscription to " + destination + " ended, for example with a "
                    + "lost connection, and may have missed messages; this consumer has subscribed again"), gone);
        }
    }

    private Delivery takeCopy(SubscriptionCheck check, Duration wait, Stop stop) throws JMSException {
        check.checkQueue();
        Duration limited = wait.compareTo(SubscriptionCheck.INTERVAL) < 0 ? wait : SubscriptionCheck.INTERVAL;
        Delivery delivery = session.work().receive(source, limited, stop);
        if (delivery == null && !stop.isStopped()) {
            check.checkTopic();
        } else if (delivery != null) {
            try {
                // The receive itself may have reconnected.
                check.checkQueue();
            } catch (JMSException error) {
                session.work().refuse(delivery, error);
                throw error;
            }
            check.noteCopy(delivery.received());
        }
        return delivery;
    }

    JmsMessage decode(Delivery delivery) {
        Received received = delivery.received();
        JmsMessage message =
            MessageMapping.decode(received, unread.timesOf(received), destination, session.connection());
        message.delivered(session);
        return message;
    }

    <T> T receive(Deadline deadline, Reader<T> reader) throws JMSException {
        checkOpen();
        if (listener != null) {
            throw new IllegalStateException("a consumer with a message listener cannot also receive");
        }
        SessionTransaction.checkReceive(session, destination);
        if (!deadline.hasPassed()) {
            UnsentRequests.warnIfAwaited(destination, selector);
        }
        do {
            try (Turns.Turn turn = session.turns().take(this, deadline, session.connection().isInListener())) {
                if (turn == null) {
                    return null;
                }
                Delivery delivery = take(deadline, turn.stop());
                if (delivery != null) {
                    return read(delivery, reader);
                }
            } catch (InterruptedException interrupt) {
                throw Errors.interrupted(interrupt);
            }
        } while (!deadline.hasPassed());
        return null;
    }

    private <T> T read(Delivery delivery, Reader<T> reader) throws JMSException {
        T result;
        try {
            result = reader.read(decode(delivery));
        } catch (JMSException | RuntimeException unreadable) {
            Received received = delivery.received();
            // The mark of a message from before a restart would be lost in the subtraction.
            if (delivery.own() != null && (received.deliveries() > 0 || !received.isRedelivered())) {
                unread = new Unread(received.id(), unread.timesOf(received) + 1);
            }
            delivery.release();
            throw unreadable;
        }
        delivery.acknowledge();
        return result;
    }

    @Override
    public Message receive() throws JMSException {
        return receive(0);
    }

    @Override
    public Message receive(long timeout) throws JMSException {
        return receive(Deadline.ofTimeout(timeout), message -> message);
    }

    @Override
    public Message receiveNoWait() throws JMSException {
        return receive(-1);
    }

    @Override
    public MessageListener getMessageListener() throws JMSException {
        checkOpen();
        return listener;
    }

    @Override
    public void setMessageListener(MessageListener value) throws JMSException {
        checkOpen();
        if (value != null) {
            session.connection().checkUnmanaged("setMessageListener", "use a message-driven bean");
        }
        listener = value;
        if (value == null) {
            session.dispatcher().remove(this);
        } else {
            session.dispatcher().add(this);
        }
        session.turns().restart();
    }

    @Override
    public String getMessageSelector() throws JMSException {
        checkOpen();
        return selector;
    }

    @Override
    public Queue getQueue() throws JMSException {
        checkOpen();
        return destination instanceof Queue queue ? queue : null;
    }

    @Override
    public Topic getTopic() throws JMSException {
        checkOpen();
        return destination instanceof Topic topic ? topic : null;
    }

    @Override
    public boolean getNoLocal() throws JMSException {
        checkOpen();
        return noLocal;
    }

    @Override
    public void close() {
        boolean first = closed.compareAndSet(false, true);
        session.dispatcher().remove(this);
        session.turns().finish(this);
        if (first) {
            session.forget(this);
            session.work().pauseReceiving();
            source.release().run();
        }
    }
}
