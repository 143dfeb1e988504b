package handfast;

import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.function.Consumer;

/**
 * A client for one server or cluster. Threads can share it. It connects on first use, reconnects by itself, and keeps a
 * connection for each call or transaction that runs at the same time.
 *
 * <pre>{@code
 * try (Handfast hf = Handfast.connect(); Transaction tx = hf.begin()) {
 *     Received order = tx.receive("orders", Duration.ofSeconds(5));
 *     if (order != null) {
 *         tx.send("shipments", Message.text(order.text()));
 *         tx.commit();
 *     }
 * }
 * }</pre>
 *
 * <p>An interrupt ends only a wait, such as for a message or for capacity. Other calls complete, and leave the thread's
 * interrupt flag set.
 */
public final class Handfast implements AutoCloseable {
    static final Duration TIMEOUT = Duration.ofSeconds(60);

    private static final Duration CHECK_TIMEOUT = Duration.ofSeconds(5);
    private static final String DEFAULT_URL = "http://127.0.0.1:1801";
    private static final ThreadLocal<Consumer<Throwable>> WITHIN_OBSERVER = new ThreadLocal<>();

    /**
     * The body of {@link #transaction} or {@link #within}.
     *
     * @param <T> its value
     * @param <E> its checked exception
     */
    @FunctionalInterface
    public interface Body<T, E extends Exception> {
        T apply(Transaction tx) throws E;
    }

    private final Server server;
    private final RegisteredKeys registeredKeys;

    private Handfast(Server server) {
        this.server = server;
        registeredKeys = new RegisteredKeys(server);
    }

    /**
     * Creates a client for {@code HANDFAST_SERVER}, by default 127.0.0.1:1801. Its key is {@code HANDFAST_KEY}, or is
     * read from the file {@code HANDFAST_KEY_FILE} for each connection.
     */
    public static Handfast connect() {
        return connect(null, null);
    }

    /** Creates a client for a URL. It may list a cluster and a fingerprint: {@code https://a:1,b:1#sha256:...}. */
    public static Handfast connect(String url) {
        return connect(url, null);
    }

    /** Creates a client with an API key. For an argument that is null, the environment variable applies. */
    public static Handfast connect(String url, String key) {
        String own = variable("HANDFAST_KEY_FILE", "").isEmpty() ? variable("HANDFAST_KEY", "") : null;
        return new Handfast(new Server(
            url == null ? variable("HANDFAST_SERVER", DEFAULT_URL) : url,
            key == null ? own : key.strip()));
    }

    /**
     * Like {@link #connect(String, String)}, for a JMS provider. The client may use every selector that JMS allows,
     * also {@code region = emea}, which compares two headers.
     */
    public static Handfast connectForJms(String url, String key) {
        Handfast client = connect(url, key);
        client.server.allowJmsSelectors();
        return client;
    }

    /**
     * Makes every client of this JVM, also an existing one, use the server at this URL without a key, in place of its
     * own. It is meant for test fixtures. Running transactions stay where they are, and null ends the redirection.
     */
    public static void redirectAllClients(String url) {
        Server.redirectAll(url);
    }

    static String variable(String name, String otherwise) {
        String value = System.getenv(name);
        return value == null || value.isBlank() ? otherwise : value.strip();
    }

    /** Connects now, so that a wrong address or key fails here and not at the first use. */
    public void checkConnection() {
        server.keep(server.session());
    }

    /**
     * Throws what {@link #within} would for a resource that is unknown, unavailable or of the wrong kind. The check is
     * a transaction that rolls back.
     */
    public void checkResource(String resource) {
        try (Transaction tx = begin(CHECK_TIMEOUT)) {
            tx.enlistWithin(resource, sql -> { });
            tx.rollback();
        }
    }

    /**
     * Runs the body in a new transaction, commits, and returns the body's value. After an exception it calls
     * {@link Transaction#rollback(Throwable)} and rethrows. The body must not end the transaction.
     */
    public <T, E extends Exception> T transaction(Body<T, E> body) throws E {
        Transaction tx = begin();
        T result;
        try {
            result = body.apply(tx);
        } catch (Throwable error) {
            try {
                tx.rollback(error);
            } catch (HandfastException otherOutcome) {
                otherOutcome.addSuppressed(error);
                throw otherOutcome;
            }
            throw error;
        }
        tx.commit();
        return result;
    }

    /** Creates a transaction with a timeout of 60 seconds. It begins with its first call. */
    public Transaction begin() {
        return begin(TIMEOUT);
    }

    /** Creates a transaction that the server rolls back after this time. A first receive's wait does not count. */
    public Transaction begin(Duration timeout) {
        return new Transaction(new Work(server, Clock.millis("timeout", timeout)));
    }

    /**
     * Does queue work that takes effect if an open transaction of a registered database commits, and returns the
     * body's value. It is {@link Transaction#within} on a transaction of its own, whose outcome the server reads from
     * the database. It can be called several times in one transaction of the database.
     *
     * @throws IllegalStateException if this thread has received in an open transaction that has not joined the database
     */
    public <T, E extends Exception> T within(String resource, SqlExecutor executor, Body<T, E> body) throws E {
        Objects.requireNonNull(body, "body");
        Transaction tx = begin();
        try {
            Unjoined.checkWithin(resource, executor);
            return tx.within(resource, executor, () -> body.apply(tx));
        } catch (Throwable error) {
            Consumer<Throwable> observer = WITHIN_OBSERVER.get();
            if (observer != null) {
                observer.accept(error);
            }
            throw error;
        } finally {
            tx.work().leaveToDatabase();
        }
    }

    /**
     * Shows the observer each exception that {@link #within} of any client throws on this thread, until it is replaced
     * by null. It is meant for listener containers, whose framework may swallow the exceptions of its callbacks.
     */
    public static void observeFailuresOfWithin(Consumer<Throwable> observer) {
        WITHIN_OBSERVER.set(observer);
    }

    /**
     * Joins the transaction of another process with a token from {@link Transaction#export}. End the work with
     * {@link Transaction#finish}.
     */
    public Transaction joinTransaction(String token) {
        Work work = new Work(server, 0);
        work.joinTransaction(token.strip());
        return new Transaction(work);
    }

    /** Creates a session whose work a JTA transaction manager coordinates. */
    public XaSession xaSession() {
        return new XaSession(server);
    }

    /** Returns the outcome of a transaction, and waits up to five seconds if it is still undecided. */
    public Outcome outcome(String transactionId) {
        return Outcome.ask(server, Objects.requireNonNull(transactionId, "transactionId"), Outcome.WAIT_MS);
    }

    /** Sends a message in a transaction of its own, and returns its ID once it is durable. */
    public String send(String queue, Message message) {
        return send(queue, List.of(message), SendOptions.DEFAULT).ids().get(0);
    }

    /** The same with options. */
    public Sent send(String queue, Message message, SendOptions options) {
        return send(queue, List.of(message), options);
    }

    /** Sends up to 1,000 messages atomically. */
    public Sent send(String queue, List<Message> messages, SendOptions options) {
        return Tracing.of(server).send(queue, messages,
            traced -> new Outgoing(queue, traced, options).sendAlone(server, options));
    }

    /**
     * Sends a message, and returns its ID once it is in its queue, which may be on another server.
     *
     * @throws UndeliveredException if it has failed, or is still on its way after {@code wait} or at an interrupt
     */
    public String sendAndAwaitReached(String queue, Message message, Duration wait) {
        String name = QueueNames.one(queue);
        return server.with(session -> Requests.sendAndAwait(session, name, message, Clock.waitMs(wait)));
    }

    /**
     * Sends a request, and returns its reply. Returns null if none arrives in time. The request is then dropped
     * unless somebody has received it.
     *
     * @throws UndeliveredException if the request has failed, for example because its receiver has rejected it
     */
    public Received request(String queue, Message message, Duration wait) {
        message.checkRequest();
        String name = QueueNames.one(queue);
        return server.with(session -> Requests.request(session, name, message, Clock.waitMs(wait)));
    }

    /**
     * The same with a durable queue for the reply, which is ordered by correlation ID. The request outlives the wait.
     * {@code once} is null, or an ID under which the call can be repeated without sending the request again.
     */
    public Received request(String queue, Message message, Duration wait, String replyTo, String once) {
        message.checkRequest();
        String name = QueueNames.one(queue);
        String replies = QueueNames.one(replyTo);
        return server.with(session -> Requests.request(session, name, message, Clock.waitMs(wait), replies, once));
    }

    /** Receives and consumes a message in a transaction of its own. Returns null if none arrives in time. */
    public Received receive(String queue, Duration wait) {
        return receive(queue, ReceiveOptions.waiting(wait));
    }

    /** The same with options. */
    public Received receive(String queue, ReceiveOptions options) {
        return begin().receiveAndCommit(queue, options, false);
    }

    /** Returns messages in the order of their delivery, without locking them. An empty list is the end of the queue. */
    public List<Received> peek(String queue, PeekOptions options) {
        return server.with(session -> options.peek(session, QueueNames.one(queue)));
    }

    /** Is refused with {@link RefusedException#SELECTOR_INVALID} if a receive from this queue would be. */
    public void checkSelector(String queue, String selector) {
        Encoder request = naming(Wire.Peek.QUEUE, queue)
            .text(Wire.Peek.SELECTOR, Objects.requireNonNull(selector, "selector"));
        server.with(session -> session.ask(Ask.PEEK, request));
    }

    /** Like {@link Received#verify}, with the signing keys that are registered for the server's users. */
    public Signer verify(Received message) {
        return verify(message, null);
    }

    /** The same for a copy from a topic or a message that was moved, with the queue that it was sent to. */
    public Signer verify(Received message, String signedFor) {
        return registeredKeys.verify(message, signedFor);
    }

    /**
     * Returns the queue's key for {@link Message#encryptTo}.
     *
     * @throws BadEncryptionException if it has none
     */
    public PublicKey recipient(String queue) {
        return registeredKeys.recipient(QueueNames.one(queue));
    }

    /** Cancels a scheduled message in a transaction of its own. The server refuses one that is already due. */
    public void cancel(String queue, String messageId) {
        try (Transaction tx = begin()) {
            tx.cancel(queue, messageId);
            tx.commit();
        }
    }

    /** Opens an idempotent producer, which resumes where the last one of this name has stopped. */
    public Producer producer(String name) {
        return new Producer(server, name, false);
    }

    /** Opens a producer that starts again at 0. Its first send fences every other producer of this name. */
    public Producer takeOverProducer(String name) {
        return new Producer(server, name, true);
    }

    /** Becomes the only reader of a queue. The server refuses if another exclusive reader stays for {@code wait}. */
    public ExclusiveReader openExclusive(String queue, Duration wait) {
        return ExclusiveReader.open(server, QueueNames.one(queue), Clock.waitMs(wait));
    }

    /**
     * Makes the server match a file of definitions, as {@code handfast definitions apply} does. It can be repeated.
     *
     * @throws RefusedException with the line of a mistake, or the change that the user may not make
     */
    public void applyDefinitions(byte[] file) {
        Objects.requireNonNull(file, "file");
        Session leader = server.with(session -> session);
        Definitions.apply(leader.server(), leader.address(), file);
    }

    /** Creates a queue with the default settings. */
    public void createQueue(String name) {
        createQueue(name, Map.of());
    }

    /** Creates a queue. Settings are written as on the command line: {@code Map.of("max-attempts", "3")}. */
    public void createQueue(String name, Map<String, String> settings) {
        Encoder request = naming(Wire.SetQueue.NAME, name).messages(Wire.SetQueue.SETTINGS, QueueInfo.encode(settings))
            .flag(Wire.SetQueue.CREATE, true);
        change(Ask.SET_QUEUE, request, "the queue may have been created");
    }

    /** Creates a topic, which copies each message to the queues that have subscribed. */
    public void createTopic(String name) {
        createQueue(name, Map.of("topic", "true"));
    }

    /** Creates a queue that ends with its connection. */
    public TemporaryQueue createTemporaryQueue() {
        return createTemporaryQueue(Map.of());
    }

    /** The same with settings. {@code Map.of("topic", "true")} makes a temporary topic. */
    public TemporaryQueue createTemporaryQueue(Map<String, String> settings) {
        return new TemporaryQueue(server, settings);
    }

    /** Changes these settings of a queue, and leaves the others. */
    public void setQueue(String name, Map<String, String> settings) {
        ask(Ask.SET_QUEUE,
            naming(Wire.SetQueue.NAME, name).messages(Wire.SetQueue.SETTINGS, QueueInfo.encode(settings)));
    }

    /** Deletes a queue, and dead-letters its messages. */
    public void deleteQueue(String name) {
        deleteQueue(name, false);
    }

    /** Deletes a queue. With {@code discard}, its messages and its journal are deleted too. */
    public void deleteQueue(String name, boolean discard) {
        Encoder request = naming(Wire.DeleteQueue.NAME, name).flag(Wire.DeleteQueue.DISCARD, discard)
            .flag(Wire.DeleteQueue.JOURNAL, discard);
        change(Ask.DELETE_QUEUE, request, "the queue may have been deleted");
    }

    /** Deletes the messages of a queue, and returns their number. */
    public long purgeQueue(String name) {
        return purgeQueue(name, false);
    }

    /** The same, but with {@code toDeadLetter} the messages become dead letters. */
    public long purgeQueue(String name, boolean toDeadLetter) {
        Encoder request = naming(Wire.PurgeQueue.NAME, name).flag(Wire.PurgeQueue.TO_DEAD_LETTER, toDeadLetter);
        return change(Ask.PURGE_QUEUE, request, "the queue may have been purged").number(Wire.Purged.REMOVED);
    }

    /** Returns a queue or topic. The server refuses an unknown one with {@link RefusedException#QUEUE_NOT_FOUND}. */
    public QueueInfo queue(String name) {
        return server.with(session -> QueueInfo.show(session, QueueNames.one(name)));
    }

    /** Returns whether a queue is a topic, and its order, or null for the queue of a remote. */
    public QueueKind queueKind(String name) {
        return server.with(session -> QueueKind.show(session, QueueNames.one(name)));
    }

    /** Returns when a queue was created, which tells it from an earlier one of the same name. */
    public Instant queueCreatedAt(String name) {
        return server.with(session -> QueueInfo.createdAt(session, QueueNames.one(name)));
    }

    /** Returns the queues and topics that the user may see. */
    public List<QueueInfo> queues() {
        return ask(Ask.LIST_QUEUES, new Encoder()).messages(Wire.Queues.QUEUES).stream().map(QueueInfo::of).toList();
    }

    /**
     * Copies the later messages of a topic to a queue if all conditions hold, such as {@code "region=emea"},
     * {@code "priority>=5"} or {@code "selector~=amount > 100"}. Another call for the same pair adds an alternative.
     */
    public void subscribe(String topic, String queue, String... conditions) {
        ask(Ask.SUBSCRIBE, Subscription.subscribe(topic, queue, conditions));
    }

    /**
     * Makes these conditions the only filter of a subscription in one step, also for the messages that wait in the
     * topic.
     */
    public void resubscribe(String topic, String queue, String... conditions) {
        ask(Ask.RESUBSCRIBE, Subscription.subscribe(topic, queue, conditions));
    }

    /** Subscribes a local topic to {@code TOPIC@REMOTE}, for the messages that its own subscribers want. */
    public void subscribeOnDemand(String topic, String ownTopic) {
        ask(Ask.SUBSCRIBE, Subscription.subscribe(topic, ownTopic).flag(Wire.Subscribe.ON_DEMAND, true));
    }

    /** Removes the alternative with these conditions. Without conditions, ends the whole subscription. */
    public void unsubscribe(String topic, String queue, String... conditions) {
        change(Ask.UNSUBSCRIBE, Subscription.unsubscribe(topic, queue, conditions), "the subscription may have ended");
    }

    /** Returns the subscriptions in which this queue is the topic, and then those in which it is the subscriber. */
    public List<Subscription> subscriptions(String queue) {
        return server.with(session -> Subscription.list(session, QueueNames.one(queue)));
    }

    /** Returns the public queues of all machines of the directory. The setting "public" publishes a queue. */
    public List<PublicQueue> findQueues(QueueQuery query) {
        return server.with(session -> PublicQueue.find(session, query));
    }

    /**
     * Connects now, and calls the listener in a background thread whenever that connection is lost. The watch then
     * reconnects, until it is closed.
     */
    public Watch watch(Consumer<? super RequestException> listener) {
        return new Watch(server, Objects.requireNonNull(listener, "listener"));
    }

    /** Closes the idle connections, and ends the temporary queues. Other connections close when their work ends. */
    @Override
    public void close() {
        server.close();
    }

    Server server() {
        return server;
    }

    private Fields ask(Ask ask, Encoder request) {
        return server.ask(ask, request, Clock.FOREVER);
    }

    private Fields change(Ask ask, Encoder request, String effect) {
        try {
            return ask(ask, request);
        } catch (RequestException error) {
            throw error.notRetryableIfDone(effect);
        }
    }

    private static Encoder naming(Field.Text field, String queue) {
        return new Encoder().explicitText(field, QueueNames.one(queue));
    }
}
