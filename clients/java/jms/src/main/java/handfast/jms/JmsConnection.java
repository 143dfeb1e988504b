package handfast.jms;

import handfast.Handfast;
import handfast.Watch;
import jakarta.jms.ConnectionConsumer;
import jakarta.jms.ConnectionMetaData;
import jakarta.jms.Destination;
import jakarta.jms.ExceptionListener;
import jakarta.jms.IllegalStateException;
import jakarta.jms.InvalidClientIDException;
import jakarta.jms.JMSException;
import jakarta.jms.Queue;
import jakarta.jms.QueueConnection;
import jakarta.jms.QueueSession;
import jakarta.jms.ServerSessionPool;
import jakarta.jms.Session;
import jakarta.jms.Topic;
import jakarta.jms.TopicConnection;
import jakarta.jms.TopicSession;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** A connection of the classic API. It has one native client, which opens sockets as they are needed and reconnects. */
class JmsConnection implements QueueConnection, TopicConnection {
    private static final int PUBLISHER_DIGITS = 16;

    private final Handfast client;
    private final Domain domain;
    private final TrustedPackages trusted;
    private final Set<JmsSession> sessions = ConcurrentHashMap.newKeySet();
    private final Deletions deletions;
    private final Destinations destinations;
    private final Subscriptions subscriptions;
    private final ExecutorService reporter = AsyncSends.thread("handfast-jms-exception");
    private final String idPrefix = CorrelationIds.ID + UUID.randomUUID() + ":";
    private final AtomicLong messageCount = new AtomicLong();
    /** Guards the fields below. It is not held while a listener is called or waited for. */
    private final Object lock = new Object();
    private volatile ExceptionListener exceptionListener;
    private volatile String clientId;
    private volatile String publisher = publisherOf("connection", idPrefix);
    private volatile boolean closed;
    /** Equal for the connections of one factory to one server with one key. */
    private volatile Object origin;
    /** How long the transacted sessions hold a prefetched message, or 0. */
    private volatile long prefetchMs;
    private volatile boolean dropsExpired;
    private volatile Supplier<OuterTransaction> outerTransactions;
    private volatile Consumer<Destination> consumerObserver;
    private Claim clientIdClaim;
    private Watch watch;
    private boolean used;
    private boolean started;
    private boolean closing;
    private int contexts;

    JmsConnection(Handfast client, Domain domain, TrustedPackages trusted) {
        this.client = client;
        this.domain = domain;
        this.trusted = trusted;
        deletions = new Deletions(client);
        destinations = new Destinations(client, sessions, deletions);
        subscriptions = new Subscriptions(client, destinations, deletions);
    }

    final Handfast client() {
        return client;
    }

    final void setOrigin(Object value) {
        origin = value;
    }

    final void setDropsExpired(boolean value) {
        dropsExpired = value;
    }

    final boolean dropsExpired() {
        return dropsExpired;
    }

    final void setPrefetchMs(long value) {
        prefetchMs = value;
    }

    final void setOuterTransactions(Supplier<OuterTransaction> value) {
        outerTransactions = value;
    }

    /** Returns the transaction that the current thread's sends join, or null. */
    final OuterTransaction outerTransaction() {
        return outerTransactions == null ? null : outerTransactions.get();
    }

    final void setConsumerObserver(Consumer<Destination> value) {
        consumerObserver = value;
    }

    final void noteConsumer(Destination destination) {
        if (consumerObserver != null) {
            consumerObserver.accept(destination);
        }
    }

    final boolean hasOriginOf(JmsConnection other) {
        return origin.equals(other.origin);
    }

    final TrustedPackages trusted() {
        return trusted;
    }

    final Destinations destinations() {
        return destinations;
    }

    final Subscriptions subscriptions() {
        return subscriptions;
    }

    final String newMessageId() {
        return idPrefix + messageCount.incrementAndGet();
    }

    /** Identifies the client ID for noLocal, or this connection if it has none. Subscriptions store the value. */
    final String publisher() {
        return publisher;
    }

    private static String publisherOf(String kind, String name) {
        return Texts.hash(kind, name).substring(0, PUBLISHER_DIGITS);
    }

    /** Returns whether the current thread is running a message listener of this connection. */
    final boolean isInListener() {
        return Dispatcher.current() != null && Dispatcher.current().connection() == this;
    }

    final void checkOpen() throws IllegalStateException {
        if (closed) {
            throw new IllegalStateException("the connection is closed");
        }
    }

    /** Precedes the use of a feature that Jakarta EE forbids. */
    void checkUnmanaged(String feature, String alternative) throws IllegalStateException {
        // Only the connections of an application server refuse.
    }

    /** Counts the JMSContexts that share this connection, and returns their new number. */
    final int addContexts(int change) {
        synchronized (lock) {
            contexts += change;
            return contexts;
        }
    }

    /** Creates a session without ending the time in which the client ID can be set, as a JMSContext needs it. */
    JmsSession openSession(Domain served, int mode) throws JMSException {
        Work work = switch (mode) {
            case Session.AUTO_ACKNOWLEDGE, Session.DUPS_OK_ACKNOWLEDGE -> new Work(client);
            case Session.CLIENT_ACKNOWLEDGE, Session.SESSION_TRANSACTED ->
                new LocalWork(client, mode == Session.SESSION_TRANSACTED, prefetchMs);
            default -> throw new JMSException(mode + " is not a session mode; use a constant of Session");
        };
        return register(new JmsSession(this, served, mode, work));
    }

    final JmsXaSession openXaSession(Domain served) throws JMSException {
        checkOpen();
        return register(new JmsXaSession(this, served, Errors.checked(() -> new XaWork(client))));
    }

    final <S extends JmsSession> S register(S session) throws JMSException {
        synchronized (lock) {
            if (closed) {
                session.work().close();
                checkOpen();
            }
            session.turns().setStarted(started);
            if (closing) {
                session.turns().beginClosing();
            }
            sessions.add(session);
            return session;
        }
    }

    final void forget(JmsSession session) {
        sessions.remove(session);
    }

    /** Ends the time in which the client ID can be set. */
    final void markUsed() throws IllegalStateException {
        synchronized (lock) {
            checkOpen();
            used = true;
        }
    }

    JmsSession session(Domain served, boolean transacted, int mode) throws JMSException {
        markUsed();
        if (!transacted && mode == Session.SESSION_TRANSACTED) {
            throw new JMSException("a session that is not transacted needs an acknowledge mode");
        }
        return openSession(served, transacted ? Session.SESSION_TRANSACTED : mode);
    }

    @Override
    public Session createSession(boolean transacted, int mode) throws JMSException {
        return session(Domain.BOTH, transacted, mode);
    }

    @Override
    public Session createSession(int mode) throws JMSException {
        return createSession(mode == Session.SESSION_TRANSACTED, mode);
    }

    @Override
    public Session createSession() throws JMSException {
        return createSession(Session.AUTO_ACKNOWLEDGE);
    }

    @Override
    public QueueSession createQueueSession(boolean transacted, int mode) throws JMSException {
        return session(Domain.QUEUES, transacted, mode);
    }

    @Override
    public TopicSession createTopicSession(boolean transacted, int mode) throws JMSException {
        return session(Domain.TOPICS, transacted, mode);
    }

    @Override
    public String getClientID() throws JMSException {
        checkOpen();
        return clientId;
    }

    @Override
    public void setClientID(String id) throws JMSException {
        checkUnmanaged("setClientID", "set clientId on the connection factory");
        synchronized (lock) {
            checkOpen();
            if (used || clientId != null) {
                throw new IllegalStateException("the client ID can be set only once, before the connection is used");
            }
            if (id == null || id.isEmpty()) {
                throw new InvalidClientIDException("the client ID must not be null or empty");
            }
            Claim claim = Errors.checked(() -> Claim.make(client, "jms client " + Texts.hash(id)));
            if (claim.isContested()) {
                claim.release();
                throw new InvalidClientIDException("another connection has the client ID " + id);
            }
            clientIdClaim = claim;
            useClientId(id);
        }
    }

    /** Sets the client ID without claiming it. */
    final void useClientId(String id) {
        clientId = id;
        publisher = publisherOf("client", id);
    }

    @Override
    public ConnectionMetaData getMetaData() throws JMSException {
        checkOpen();
        return new MetaData();
    }

    @Override
    public ExceptionListener getExceptionListener() throws JMSException {
        checkOpen();
        return exceptionListener;
    }

    @Override
    public void setExceptionListener(ExceptionListener listener) throws JMSException {
        synchronized (lock) {
            checkOpen();
            exceptionListener = listener;
            if (listener != null && watch == null) {
                watch = Errors.checked(() -> client.watch(loss -> report(Errors.translate(loss))));
            }
        }
    }

    /** Reports why a message listener gets no messages. A disconnect is left to the watch, so it is reported once. */
    final void reportListenerFailure(JMSException error) {
        Errors.LOG.log(System.Logger.Level.WARNING, "a message listener cannot receive: " + error.getMessage());
        if (!Errors.isDisconnect(error.getCause())) {
            report(error);
        }
    }

    private void report(JMSException error) {
        reporter.execute(() -> {
            ExceptionListener listener = exceptionListener;
            if (listener != null && !closed) {
                listener.onException(error);
            }
        });
    }

    @Override
    public void start() throws JMSException {
        setStarted(true);
    }

    @Override
    public void stop() throws JMSException {
        if (isInListener()) {
            throw new IllegalStateException("a message listener must not stop its own connection");
        }
        setStarted(false);
        sessions.forEach(session -> session.turns().awaitAll());
        sessions.forEach(session -> session.work().pauseReceiving());
    }

    private void setStarted(boolean value) throws JMSException {
        synchronized (lock) {
            markUsed();
            started = value;
            sessions.forEach(session -> session.turns().setStarted(value));
        }
    }

    @Override
    public void close() throws JMSException {
        JmsProducer notified = AsyncSends.current();
        if (isInListener() || notified != null && notified.session().connection() == this) {
            throw new IllegalStateException("a listener must not close its own connection");
        }
        synchronized (lock) {
            closing = true;
            sessions.forEach(session -> session.turns().beginClosing());
        }
        // Until the last listener has returned, it may use any session.
        sessions.forEach(JmsSession::awaitListeners);
        synchronized (lock) {
            closed = true;
        }
        JMSException failure = null;
        for (JmsSession session : sessions) {
            try {
                session.close();
            } catch (JMSException error) {
                failure = error;
            }
        }
        synchronized (lock) {
            if (watch != null) {
                watch.close();
            }
            if (clientIdClaim != null) {
                clientIdClaim.release();
            }
            destinations.close();
            closeClient();
        }
        if (failure != null) {
            throw failure;
        }
    }

    void closeClient() {
        deletions.closeClient();
    }

    @Override
    public ConnectionConsumer createConnectionConsumer(
            Destination destination, String selector, ServerSessionPool pool, int max) throws JMSException {
        throw noConnectionConsumer(domain);
    }

    @Override
    public ConnectionConsumer createConnectionConsumer(Queue queue, String selector, ServerSessionPool pool, int max)
            throws JMSException {
        throw noConnectionConsumer(Domain.QUEUES);
    }

    @Override
    public ConnectionConsumer createConnectionConsumer(Topic topic, String selector, ServerSessionPool pool, int max)
            throws JMSException {
        throw noConnectionConsumer(Domain.TOPICS);
    }

    @Override
    public ConnectionConsumer createDurableConnectionConsumer(
            Topic topic, String name, String selector, ServerSessionPool pool, int max) throws JMSException {
        throw noConnectionConsumer(Domain.TOPICS);
    }

    @Override
    public ConnectionConsumer createSharedConnectionConsumer(
            Topic topic, String name, String selector, ServerSessionPool pool, int max) throws JMSException {
        throw noConnectionConsumer(Domain.TOPICS);
    }

    @Override
    public ConnectionConsumer createSharedDurableConnectionConsumer(
            Topic topic, String name, String selector, ServerSessionPool pool, int max) throws JMSException {
        throw noConnectionConsumer(Domain.TOPICS);
    }

    private JMSException noConnectionConsumer(Domain needed) throws IllegalStateException {
        checkOpen();
        domain.check(needed);
        return Errors.unsupported("ConnectionConsumer", "use several sessions, each with a message listener");
    }
}
