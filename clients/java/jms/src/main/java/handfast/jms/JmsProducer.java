package handfast.jms;

import handfast.RefusedException;
import handfast.SendOptions;
import handfast.Tracing;
import jakarta.jms.CompletionListener;
import jakarta.jms.Destination;
import jakarta.jms.IllegalStateException;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageFormatException;
import jakarta.jms.Queue;
import jakarta.jms.QueueSender;
import jakarta.jms.Topic;
import jakarta.jms.TopicPublisher;
import java.util.List;

/** A producer of the classic API, for queues and topics. */
final class JmsProducer implements QueueSender, TopicPublisher {
    /** The native client keeps no larger body for the commit. */
    private static final int SMALL_BYTES_MAX = 256 << 10;

    private final JmsSession session;
    /** Null if each send names its destination. */
    private final Destination destination;
    private boolean disableMessageId;
    private boolean disableTimestamp;
    private int deliveryMode = Message.DEFAULT_DELIVERY_MODE;
    private int priority = Message.DEFAULT_PRIORITY;
    private long timeToLive = Message.DEFAULT_TIME_TO_LIVE;
    private long deliveryDelay = Message.DEFAULT_DELIVERY_DELAY;
    private volatile boolean closed;

    JmsProducer(JmsSession session, Destination destination) {
        this.session = session;
        this.destination = destination;
    }

    JmsSession session() {
        return session;
    }

    private void checkOpen() throws IllegalStateException {
        session.checkOpen();
        if (closed) {
            throw new IllegalStateException("the producer is closed");
        }
    }

    private Destination own() throws JMSException {
        checkOpen();
        if (destination == null) {
            throw new UnsupportedOperationException("this producer has no destination; name one in the send");
        }
        return destination;
    }

    private Destination given(Destination given) throws JMSException {
        checkOpen();
        if (destination != null) {
            throw new UnsupportedOperationException("this producer sends only to " + destination);
        }
        return given;
    }

    private CompletionListener required(CompletionListener listener) {
        if (listener == null) {
            throw new IllegalArgumentException("the completion listener must not be null");
        }
        return listener;
    }

    private void observed(Errors.Action send) throws JMSException {
        session.sending(() -> {
            send.run();
            return null;
        });
    }

    /** Sends synchronously if the listener is null. */
    private void transmit(Destination to, Message message, int mode, int level, long life, CompletionListener listener)
            throws JMSException {
        if (message == null) {
            throw new MessageFormatException("the message must not be null");
        }
        Envelope.checkDeliveryMode(mode);
        Envelope.checkPriority(level);
        JmsConnection connection = session.connection();
        if (listener != null) {
            connection.checkUnmanaged("an asynchronous send", "send without a completion listener");
        }
        String queue = Destinations.givenName(to);
        boolean copied = connection.destinations().checkForSending(to);
        connection.destinations().checkNotDropped(to);
        JmsMessage own = ForeignMessages.adopt(message);
        Work work = SessionTransaction.workOfSend(session, own.getJMSReplyTo());
        SendOptions once = ArtemisProperties.once(own, queue);

        // Copies get ids of their own, and a transaction may keep the message until its commit.
        String id = copied || work.defersSends() || once != null ? connection.newMessageId() : null;
        long now = System.currentTimeMillis();
        Envelope envelope = deliveryDelay > 0 ? new Envelope(mode, level, life, deliveryDelay, false)
                : new Envelope(mode, level, life, ArtemisProperties.delay(own, now), true);
        envelope.stamp(own, to, id, now);
        if (own != message) {
            envelope.stamp(message, to, id, now);
        }
        String publisher = copied ? connection.publisher() : null;
        MessageMapping.Encoded mapped = Errors.checked(() -> MessageMapping.encode(own, envelope, publisher));
        handfast.Message encoded = mapped.message().withDropExpired(envelope.expires() && connection.dropsExpired());

        AsyncSends async = session.asyncSends();
        if (listener != null && !work.sendsInTransaction() && once == null) {
            handfast.Message traced = Tracing.withCurrentContext(connection.client(), encoded);
            async.send(new AsyncSends.Pending(this, queue, traced, message, listener));
            return;
        }
        async.awaitSent();
        if (once != null) {
            sendOnce(work, queue, encoded, once);
        } else {
            String assigned = mapped.bodyBytes() > SMALL_BYTES_MAX ? work.sendLarge(queue, encoded)
                    : work.send(queue, encoded, SendOptions.DEFAULT, envelope.isTimed());
            if (id == null) {
                message.setJMSMessageID(CorrelationIds.ID + assigned);
            }
        }
        UnsentRequests.noteSend(queue, own, work);
        if (listener != null) {
            async.sentInTransaction(new AsyncSends.Pending(this, queue, encoded, message, listener));
        }
    }

    /**
     * Drops a duplicate. As in Artemis, it also fails the commit of its session's transaction, because a program may
     * mark only one message of that. A transaction that the send has merely joined goes on.
     */
    private void sendOnce(Work work, String queue, handfast.Message message, SendOptions once) throws JMSException {
        if (work != session.work() && work.sendsInTransaction()) {
            if (!Errors.checked(() -> work.client.send(queue, List.of(), once)).repeated()) {
                work.send(queue, message, once, true);
            }
            return;
        }
        try {
            work.send(queue, message, once, true);
        } catch (JMSException error) {
            if (!Errors.isRefusal(error.getCause(), RefusedException.ID_USED)) {
                throw error;
            }
        }
    }

    @Override
    public void send(Message message) throws JMSException {
        send(message, deliveryMode, priority, timeToLive);
    }

    @Override
    public void send(Message message, int mode, int level, long life) throws JMSException {
        observed(() -> transmit(own(), message, mode, level, life, null));
    }

    @Override
    public void send(Destination to, Message message) throws JMSException {
        send(to, message, deliveryMode, priority, timeToLive);
    }

    @Override
    public void send(Destination to, Message message, int mode, int level, long life) throws JMSException {
        observed(() -> transmit(given(to), message, mode, level, life, null));
    }

    @Override
    public void send(Message message, CompletionListener listener) throws JMSException {
        send(message, deliveryMode, priority, timeToLive, listener);
    }

    @Override
    public void send(Message message, int mode, int level, long life, CompletionListener listener) throws JMSException {
        observed(() -> transmit(own(), message, mode, level, life, required(listener)));
    }

    @Override
    public void send(Destination to, Message message, CompletionListener listener) throws JMSException {
        send(to, message, deliveryMode, priority, timeToLive, listener);
    }

    @Override
    public void send(Destination to, Message message, int mode, int level, long life, CompletionListener listener)
            throws JMSException {
        observed(() -> transmit(given(to), message, mode, level, life, required(listener)));
    }

    @Override
    public void send(Queue queue, Message message) throws JMSException {
        send((Destination) queue, message);
    }

    @Override
    public void send(Queue queue, Message message, int mode, int level, long life) throws JMSException {
        send((Destination) queue, message, mode, level, life);
    }

    @Override
    public void publish(Message message) throws JMSException {
        send(message);
    }

    @Override
    public void publish(Message message, int mode, int level, long life) throws JMSException {
        send(message, mode, level, life);
    }

    @Override
    public void publish(Topic topic, Message message) throws JMSException {
        send(topic, message);
    }

    @Override
    public void publish(Topic topic, Message message, int mode, int level, long life) throws JMSException {
        send(topic, message, mode, level, life);
    }

    @Override
    public void close() throws JMSException {
        JmsProducer notified = AsyncSends.current();
        if (notified == this) {
            throw new IllegalStateException("a completion listener must not close its own producer");
        }
        if (notified == null || notified.session != session) {
            session.asyncSends().awaitListeners();
        }
        closed = true;
    }

    @Override
    public Destination getDestination() throws JMSException {
        checkOpen();
        return destination;
    }

    @Override
    public Queue getQueue() throws JMSException {
        return getDestination() instanceof Queue queue ? queue : null;
    }

    @Override
    public Topic getTopic() throws JMSException {
        return getDestination() instanceof Topic topic ? topic : null;
    }

    @Override
    public boolean getDisableMessageID() throws JMSException {
        checkOpen();
        return disableMessageId;
    }

    @Override
    public void setDisableMessageID(boolean value) throws JMSException {
        checkOpen();
        disableMessageId = value;
    }

    @Override
    public boolean getDisableMessageTimestamp() throws JMSException {
        checkOpen();
        return disableTimestamp;
    }

    @Override
    public void setDisableMessageTimestamp(boolean value) throws JMSException {
        checkOpen();
        disableTimestamp = value;
    }

    @Override
    public int getDeliveryMode() throws JMSException {
        checkOpen();
        return deliveryMode;
    }

    @Override
    public void setDeliveryMode(int value) throws JMSException {
        checkOpen();
        deliveryMode = Envelope.checkDeliveryMode(value);
    }

    @Override
    public int getPriority() throws JMSException {
        checkOpen();
        return priority;
    }

    @Override
    public void setPriority(int value) throws JMSException {
        checkOpen();
        priority = Envelope.checkPriority(value);
    }

    @Override
    public long getTimeToLive() throws JMSException {
        checkOpen();
        return timeToLive;
    }

    @Override
    public void setTimeToLive(long value) throws JMSException {
        checkOpen();
        timeToLive = value;
    }

    @Override
    public long getDeliveryDelay() throws JMSException {
        checkOpen();
        return deliveryDelay;
    }

    @Override
    public void setDeliveryDelay(long value) throws JMSException {
        checkOpen();
        deliveryDelay = value;
    }
}
