package handfast.jms;

import handfast.Handfast;
import handfast.Tracing;
import jakarta.jms.Connection;
import jakarta.jms.Destination;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.JMSSecurityException;
import jakarta.jms.QueueConnection;
import jakarta.jms.QueueConnectionFactory;
import jakarta.jms.TopicConnection;
import jakarta.jms.TopicConnectionFactory;
import java.io.Serializable;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.function.Consumer;
import java.util.function.Supplier;
import javax.naming.Reference;
import javax.naming.Referenceable;

/**
 * Creates connections to a Handfast server or cluster. It is a bean, and can be stored in JNDI. For a transaction
 * manager, use {@link HandfastXAConnectionFactory}.
 *
 * <p>The password of a connection is a key, as {@code handfast user add} prints it. The key identifies the user, so
 * the user name is ignored.
 */
public class HandfastConnectionFactory
        implements QueueConnectionFactory, TopicConnectionFactory, Serializable, Referenceable {
    private static final long serialVersionUID = 1;

    /** The constructor of a connection. */
    interface Constructor<C extends JmsConnection> {
        C create(Handfast client, Domain domain, TrustedPackages trusted);
    }

    private volatile String url;
    private volatile String key;
    private volatile String clientId;
    private volatile String[] trustedPackages = {};
    private volatile int prefetch;
    private volatile boolean dropExpired;
    private transient volatile Supplier<OuterTransaction> outerTransactions;
    private transient volatile Consumer<Destination> consumerObserver;

    /** Creates a factory for the server in {@code HANDFAST_SERVER}, or else for the local one. */
    public HandfastConnectionFactory() {}

    /** Creates a factory for a URL such as {@code http://127.0.0.1:1801}. */
    public HandfastConnectionFactory(String url) {
        this.url = url;
    }

    /** Returns the URL, or null for the default. */
    public String getUrl() {
        return url;
    }

    /** Sets the URL, which may have a fingerprint and list the members of a cluster. */
    public void setUrl(String value) {
        url = value;
    }

    /** Returns the key, or null for the one in {@code HANDFAST_KEY}. */
    public String getKey() {
        return key;
    }

    /** Sets the key of the connections that are created without a password. */
    public void setKey(String value) {
        key = value;
    }

    /** Returns the client ID, or null. */
    public String getClientID() {
        return clientId;
    }

    /** Sets the client ID of new connections. Only one connection at a time can have it. */
    public void setClientID(String value) {
        clientId = value;
    }

    /** Returns the packages that were set as trusted. */
    public List<String> getTrustedPackages() {
        return List.of(trustedPackages);
    }

    /**
     * Sets the packages, with their subpackages, whose classes a received ObjectMessage may contain. The classes
     * directly in java.lang and java.util are always trusted, and "*" trusts all.
     */
    public void setTrustedPackages(List<String> names) {
        trustedPackages = names.stream().map(String::strip).filter(name -> !name.isEmpty()).toArray(String[]::new);
    }

    /** Returns the number of messages that a transacted session receives ahead. */
    public int getPrefetch() {
        return prefetch;
    }

    /**
     * With 1, a transacted session of a new connection receives its next message with each commit, which saves a round
     * trip. The message returns to its queue unless the consumer asks for it within 250 ms. The default is 0.
     *
     * @throws IllegalArgumentException unless the value is 0 or 1
     */
    public void setPrefetch(int value) {
        prefetch = parsePrefetch(value);
    }

    /** Returns whether expired messages are dropped. */
    public boolean isDropExpired() {
        return dropExpired;
    }

    /** Sets whether the messages of a new connection are dropped at their time to live, and not dead-lettered. */
    public void setDropExpired(boolean value) {
        dropExpired = value;
    }

    /**
     * Makes each send of a new connection ask for the calling thread's transaction, and join it unless that is null.
     * A failed send, or a rollback of its session, then fails that transaction. The exceptions of
     * {@link SessionTransaction#bindThread} apply. It is meant for frameworks, and is not stored in JNDI.
     */
    public void sendInOuterTransactions(Supplier<OuterTransaction> current) {
        outerTransactions = current;
    }

    /**
     * Shows the observer the destination of each consumer of a new connection, on the thread that creates it. An
     * exception refuses the consumer. It is meant for frameworks, and is not stored in JNDI.
     */
    public void observeConsumers(Consumer<Destination> observer) {
        consumerObserver = observer;
    }

    /** Takes a number or its text, as JNDI has it. Null stands for the default. */
    static int parsePrefetch(Object value) {
        return switch (Objects.toString(value, "0").strip()) {
            case "0" -> 0;
            case "1" -> 1;
            default -> throw new IllegalArgumentException("prefetch must be 0 or 1, not '" + value + "'");
        };
    }

    @Override
    public Reference getReference() {
        Class<?> type = this instanceof HandfastXAConnectionFactory
                ? HandfastXAConnectionFactory.class : HandfastConnectionFactory.class;
        return HandfastObjectFactory.reference(type,
                "url", url, "key", key, "clientID", clientId, "trustedPackages", String.join(",", trustedPackages),
                "prefetch", Integer.toString(prefetch), "dropExpired", Boolean.toString(dropExpired));
    }

    final <C extends JmsConnection> C connect(Constructor<C> constructor, Domain domain, String password)
            throws JMSException {
        String chosen = password == null || password.isEmpty() ? key : password;
        if (chosen != null && !chosen.matches("[!-~]*")) {
            throw new JMSSecurityException("the password is not a key; give the key that `handfast user add` printed");
        }
        Handfast client = Errors.checked(() -> Handfast.connectForJms(url, chosen));
        Tracing.useForJms(client);
        C connection = constructor.create(client, domain, new TrustedPackages(getTrustedPackages()));
        connection.setOrigin(Arrays.asList(this, url, chosen));
        connection.setOuterTransactions(outerTransactions);
        connection.setConsumerObserver(consumerObserver);
        connection.setPrefetchMs(prefetch == 0 ? 0 : Prefetch.HOLD_MS);
        connection.setDropsExpired(dropExpired);
        try {
            return SessionTransaction.observed(connection, () -> {
                Errors.runChecked(client::checkConnection);
                if (clientId != null && !clientId.isEmpty()) {
                    connection.setClientID(clientId);
                }
                return connection;
            });
        } catch (JMSException error) {
            connection.close();
            throw error;
        }
    }

    @Override
    public Connection createConnection() throws JMSException {
        return createConnection(null, null);
    }

    @Override
    public Connection createConnection(String user, String password) throws JMSException {
        return connect(JmsConnection::new, Domain.BOTH, password);
    }

    @Override
    public QueueConnection createQueueConnection() throws JMSException {
        return createQueueConnection(null, null);
    }

    @Override
    public QueueConnection createQueueConnection(String user, String password) throws JMSException {
        return connect(JmsConnection::new, Domain.QUEUES, password);
    }

    @Override
    public TopicConnection createTopicConnection() throws JMSException {
        return createTopicConnection(null, null);
    }

    @Override
    public TopicConnection createTopicConnection(String user, String password) throws JMSException {
        return connect(JmsConnection::new, Domain.TOPICS, password);
    }

    @Override
    public JMSContext createContext() {
        return createContext(JMSContext.AUTO_ACKNOWLEDGE);
    }

    @Override
    public JMSContext createContext(int mode) {
        return createContext(null, null, mode);
    }

    @Override
    public JMSContext createContext(String user, String password) {
        return createContext(user, password, JMSContext.AUTO_ACKNOWLEDGE);
    }

    @Override
    public JMSContext createContext(String user, String password, int mode) {
        return context(password, connection -> new SimpleContext(connection.openSession(Domain.BOTH, mode)));
    }

    /** Makes a context on a new connection. */
    interface ContextMaker<T> {
        T make(JmsConnection connection) throws JMSException;
    }

    final <T> T context(String password, ContextMaker<T> maker) {
        return Errors.unchecked(() -> {
            JmsConnection connection = connect(JmsConnection::new, Domain.BOTH, password);
            try {
                return maker.make(connection);
            } catch (JMSException error) {
                connection.close();
                throw error;
            }
        });
    }
}
