package handfast.jms;

import jakarta.jms.BytesMessage;
import jakarta.jms.Destination;
import jakarta.jms.IllegalStateException;
import jakarta.jms.JMSException;
import jakarta.jms.JMSRuntimeException;
import jakarta.jms.MapMessage;
import jakarta.jms.Message;
import jakarta.jms.MessageListener;
import jakarta.jms.ObjectMessage;
import jakarta.jms.Queue;
import jakarta.jms.QueueBrowser;
import jakarta.jms.QueueReceiver;
import jakarta.jms.QueueSender;
import jakarta.jms.QueueSession;
import jakarta.jms.StreamMessage;
import jakarta.jms.TemporaryQueue;
import jakarta.jms.TemporaryTopic;
import jakarta.jms.TextMessage;
import jakarta.jms.Topic;
import jakarta.jms.TopicPublisher;
import jakarta.jms.TopicSession;
import jakarta.jms.TopicSubscriber;
import java.io.Serializable;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** A session of the classic API. Its {@link Work} decides which transaction a send or receive belongs to. */
class JmsSession implements QueueSession, TopicSession {
    private final JmsConnection connection;
    private final Domain domain;
    private final int mode;
    private final Work work;
    private final AsyncSends asyncSends;
    private final Turns turns = new Turns();
    private final Set<JmsConsumer> consumers = ConcurrentHashMap.newKeySet();
    private final Object closeLock = new Object();
    private final Dispatcher dispatcher = new Dispatcher(this);
    private volatile boolean closed;
    /** The outermost transaction that has taken sends of this transacted session since its last commit, or null. */
    volatile OuterTransaction outer;

    JmsSession(JmsConnection connection, Domain domain, int mode, Work work) {
        this.connection = connection;
        this.domain = domain;
        this.mode = mode;
        this.work = work;
        asyncSends = new AsyncSends(connection.client());
    }

    final JmsConnection connection() {
        return connection;
    }

    final Work work() {
        return work;
    }

    final AsyncSends asyncSends() {
        return asyncSends;
    }

    final Turns turns() {
        return turns;
    }

    final Dispatcher dispatcher() {
        return dispatcher;
    }

    final boolean isClosed() {
        return closed;
    }

    final void checkOpen() throws IllegalStateException {
        if (closed) {
            throw new IllegalStateException("the session is closed");
        }
    }

    private void check(Domain needed) throws IllegalStateException {
        checkOpen();
        domain.check(needed);
    }

    final boolean consumesFrom(String name) throws JMSException {
        for (JmsConsumer consumer : consumers) {
            if (consumer.consumesFrom(name)) {
                return true;
            }
        }
        return false;
    }

    final void forget(JmsConsumer consumer) {
        consumers.remove(consumer);
    }

    private void checkNotInCompletionListener(String action) throws IllegalStateException {
        if (AsyncSends.current() != null && AsyncSends.current().session() == this) {
            throw new IllegalStateException("a completion listener must not " + action + " its own session");
        }
    }

    private void beforeEnd(String action) throws JMSException {
        checkOpen();
        if (mode != SESSION_TRANSACTED) {
            throw new IllegalStateException("cannot " + action + " a session that is not transacted");
        }
        checkNotInCompletionListener(action);
        asyncSends.awaitListeners();
    }

    @Override
    public void commit() throws JMSException {
        beforeEnd("commit");
        SessionTransaction.noteEnd(this, true);
        work.commit();
    }

    @Override
    public void rollback() throws JMSException {
        beforeEnd("roll back");
        work.rollback("the JMS session was rolled back");
        SessionTransaction.noteEnd(this, false);
    }

    void acknowledge() throws JMSException {
        checkOpen();
        if (mode == CLIENT_ACKNOWLEDGE) {
            work.commit();
        }
    }

    @Override
    public void recover() throws JMSException {
        // The listener's container may have made the session transacted. A caught refusal would consume the message.
        if (SessionTransaction.isBound(this)) {
            rollback();
            return;
        }
        if (getTransacted()) {
            throw new IllegalStateException("cannot recover a transacted session; roll it back");
        }
        work.rollback(Work.RECOVERED);
        dispatcher().recoverCurrent();
    }

    @Override
    public void close() throws JMSException {
        if (closed) {
            return;
        }
        if (Dispatcher.current() == this) {
            throw new IllegalStateException("a message listener must not close its own session");
        }
        checkNotInCompletionListener("close");
        turns.beginClosing();
        awaitListeners();
        synchronized (closeLock) {
            if (!closed) {
                closed = true;
                work.close();
                consumers.forEach(JmsConsumer::close);
                asyncSends.close();
                connection.forget(this);
                SessionTransaction.noteEnd(this, false);
            }
        }
    }

    /** Waits for receives and for listeners of both kinds, which can use the session until they return. */
    final void awaitListeners() {
        turns.awaitAll();
        asyncSends.awaitListeners();
    }

    @Override
    public boolean getTransacted() throws JMSException {
        return getAcknowledgeMode() == SESSION_TRANSACTED;
    }

    @Override
    public int getAcknowledgeMode() throws JMSException {
        checkOpen();
        return mode;
    }

    @Override
    public MessageListener getMessageListener() throws JMSException {
        checkOpen();
        return null;
    }

    @Override
    public void setMessageListener(MessageListener listener) throws JMSException {
        checkOpen();
        if (listener != null) {
            throw Errors.unsupported("a session's message listener", "set the listener on a consumer");
        }
    }

    @Override
    public void run() {
        throw new JMSRuntimeException("Session.run is not supported; set a message listener on a consumer");
    }

    @Override
    public Message createMessage() throws JMSException {
        checkOpen();
        return new JmsMessage();
    }

    @Override
    public BytesMessage createBytesMessage() throws JMSException {
        checkOpen();
        return new JmsBytesMessage();
    }

    @Override
    public MapMessage createMapMessage() throws JMSException {
        checkOpen();
        return new JmsMapMessage();
    }

    @Override
    public StreamMessage createStreamMessage() throws JMSException {
        checkOpen();
        return new JmsStreamMessage();
    }

    @Override
    public ObjectMessage createObjectMessage() throws JMSException {
        checkOpen();
        return new JmsObjectMessage(null);
    }

    @Override
    public ObjectMessage createObjectMessage(Serializable object) throws JMSException {
        checkOpen();
        return new JmsObjectMessage(object);
    }

    @Override
    public TextMessage createTextMessage() throws JMSException {
        checkOpen();
        return new JmsTextMessage(null);
    }

    @Override
    public TextMessage createTextMessage(String text) throws JMSException {
        checkOpen();
        return new JmsTextMessage(text);
    }

    @Override
    public Queue createQueue(String name) throws JMSException {
        check(Domain.QUEUES);
        return (Queue) connection.destinations().named(Destinations.checkName(name), false);
    }

    @Override
    public Topic createTopic(String name) throws JMSException {
        check(Domain.TOPICS);
        return (Topic) connection.destinations().named(Destinations.checkName(name), true);
    }

    @Override
    public TemporaryQueue createTemporaryQueue() throws JMSException {
        check(Domain.QUEUES);
        return (TemporaryQueue) connection.destinations().createTemporary(false);
    }

    @Override
    public TemporaryTopic createTemporaryTopic() throws JMSException {
        check(Domain.TOPICS);
        return (TemporaryTopic) connection.destinations().createTemporary(true);
    }

    /** Runs a send, or a call that a send needs. Its failure rolls back a transaction that may have a database. */
    <T> T sending(Errors.Call<T> call) throws JMSException {
        try {
            return SessionTransaction.observed(connection, call);
        } catch (JMSException error) {
            try {
                work.failBranch(error);
            } catch (JMSException alsoFailed) {
                error.addSuppressed(alsoFailed);
            }
            throw error;
        }
    }

    @Override
    public JmsProducer createProducer(Destination destination) throws JMSException {
        return sending(() -> {
            checkOpen();
            if (destination != null) {
                connection.destinations().checkForSending(destination);
            }
            return new JmsProducer(this, destination);
        });
    }

    @Override
    public QueueSender createSender(Queue queue) throws JMSException {
        check(Domain.QUEUES);
        return createProducer(queue);
    }

    @Override
    public TopicPublisher createPublisher(Topic topic) throws JMSException {
        check(Domain.TOPICS);
        return createProducer(topic);
    }

    @Override
    public QueueBrowser createBrowser(Queue queue) throws JMSException {
        return createBrowser(queue, null);
    }

    @Override
    public QueueBrowser createBrowser(Queue queue, String selector) throws JMSException {
        check(Domain.QUEUES);
        connection.destinations().checkForReceiving(queue);
        return new JmsBrowser(this, queue, selector);
    }

    @Override
    public JmsConsumer createConsumer(Destination destination) throws JMSException {
        return createConsumer(destination, null);
    }

    @Override
    public JmsConsumer createConsumer(Destination destination, String selector) throws JMSException {
        return createConsumer(destination, selector, false);
    }

    @Override
    public JmsConsumer createConsumer(Destination destination, String selector, boolean noLocal) throws JMSException {
        checkOpen();
        if (!Destinations.isTopic(destination)) {
            return consumer(destination, selector, false, connection.destinations().source(destination, selector));
        }
        Source source = connection.subscriptions().unnamed((Topic) destination, filter(selector, noLocal));
        return consumer(destination, selector, noLocal, source);
    }

    @Override
    public QueueReceiver createReceiver(Queue queue) throws JMSException {
        return createReceiver(queue, null);
    }

    @Override
    public QueueReceiver createReceiver(Queue queue, String selector) throws JMSException {
        check(Domain.QUEUES);
        return createConsumer(queue, selector);
    }

    @Override
    public TopicSubscriber createSubscriber(Topic topic) throws JMSException {
        return createSubscriber(topic, null, false);
    }

    @Override
    public TopicSubscriber createSubscriber(Topic topic, String selector, boolean noLocal) throws JMSException {
        check(Domain.TOPICS);
        return createConsumer(topic, selector, noLocal);
    }

    @Override
    public TopicSubscriber createDurableSubscriber(Topic topic, String name) throws JMSException {
        return createDurableConsumer(topic, name);
    }

    @Override
    public TopicSubscriber createDurableSubscriber(Topic topic, String name, String selector, boolean noLocal)
            throws JMSException {
        return createDurableConsumer(topic, name, selector, noLocal);
    }

    @Override
    public JmsConsumer createDurableConsumer(Topic topic, String name) throws JMSException {
        return createDurableConsumer(topic, name, null, false);
    }

    @Override
    public JmsConsumer createDurableConsumer(Topic topic, String name, String selector, boolean noLocal)
            throws JMSException {
        return subscriber(Subscriptions.Kind.DURABLE, topic, name, selector, noLocal);
    }

    @Override
    public JmsConsumer createSharedConsumer(Topic topic, String name) throws JMSException {
        return createSharedConsumer(topic, name, null);
    }

    @Override
    public JmsConsumer createSharedConsumer(Topic topic, String name, String selector) throws JMSException {
        return subscriber(Subscriptions.Kind.SHARED, topic, name, selector, false);
    }

    @Override
    public JmsConsumer createSharedDurableConsumer(Topic topic, String name) throws JMSException {
        return createSharedDurableConsumer(topic, name, null);
    }

    @Override
    public JmsConsumer createSharedDurableConsumer(Topic topic, String name, String selector) throws JMSException {
        return subscriber(Subscriptions.Kind.SHARED_DURABLE, topic, name, selector, false);
    }

    @Override
    public void unsubscribe(String name) throws JMSException {
        check(Domain.TOPICS);
        connection.subscriptions().unsubscribe(connection.getClientID(), name);
    }

    private JmsConsumer subscriber(Subscriptions.Kind kind, Topic topic, String name, String selector, boolean noLocal)
            throws JMSException {
        check(Domain.TOPICS);
        Filter filter = filter(selector, noLocal);
        Source source = connection.subscriptions().named(kind, topic, connection.getClientID(), name, filter);
        return consumer(topic, selector, noLocal, source);
    }

    final JmsConsumer consumer(Destination destination, String selector, boolean noLocal, Source source)
            throws JMSException {
        JmsConsumer consumer = new JmsConsumer(this, destination, selector, noLocal, source);
        consumers.add(consumer);
        try {
            connection.noteConsumer(destination);
        } catch (RuntimeException refused) {
            consumer.close();
            throw Errors.translate(refused);
        }
        if (closed) {
            consumer.close();
            checkOpen();
        }
        return consumer;
    }

    private Filter filter(String selector, boolean noLocal) {
        return new Filter(selector, noLocal ? connection.publisher() : null);
    }
}
