package handfast.jms;

import handfast.Handfast;
import handfast.HandfastException;
import handfast.QueueKind;
import handfast.QueueNames;
import handfast.RefusedException;
import jakarta.jms.Destination;
import jakarta.jms.IllegalStateException;
import jakarta.jms.InvalidDestinationException;
import jakarta.jms.JMSException;
import jakarta.jms.Queue;
import jakarta.jms.Topic;
import java.util.Collections;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Pattern;

/** Checks the destinations of one connection at the server, and owns its temporary ones. */
final class Destinations {
    static final String NAME_PROPERTIES = "`destinationName`, or in WildFly `name`";

    private static final Pattern TEMPORARY = Pattern.compile("tmp\\.[0-9a-f]{32}(@.+)?");
    private static final int REMEMBERED_MAX = 10_000;

    private final Handfast client;
    private final Set<JmsSession> sessions;
    private final Deletions deletions;
    private final Map<String, handfast.TemporaryQueue> temporary = new ConcurrentHashMap<>();
    private final Set<String> deleted = Collections.synchronizedSet(new LinkedHashSet<>());
    /** The names that have been checked for sending, and whether each is a topic. */
    private final Map<String, Boolean> known = new ConcurrentHashMap<>();
    /** The topics that have been named as queues, and have had a subscriber. */
    private final Set<String> subscribed = ConcurrentHashMap.newKeySet();
    private volatile boolean closed;

    Destinations(Handfast client, Set<JmsSession> sessions, Deletions deletions) {
        this.client = client;
        this.sessions = sessions;
        this.deletions = deletions;
    }

    static String checkName(String name) throws InvalidDestinationException {
        if (name == null || name.isEmpty()) {
            throw new InvalidDestinationException(
                    "a destination needs a name; give an administered one the property " + NAME_PROPERTIES);
        }
        return name;
    }

    /** Returns Handfast's name for a destination, which must not be a list. */
    static String nameOf(Destination destination) throws JMSException {
        String name = givenName(destination);
        return translated(() -> QueueNames.one(name));
    }

    private static <T> T translated(Errors.Call<T> translation) throws JMSException {
        try {
            return translation.call();
        } catch (IllegalArgumentException error) {
            throw Errors.linked(new InvalidDestinationException(error.getMessage()), error);
        }
    }

    /** Returns the name as the application has written it. Also accepts the destinations of other providers. */
    static String givenName(Destination destination) throws JMSException {
        if (destination instanceof Queue queue) {
            return checkName(queue.getQueueName());
        }
        if (destination instanceof Topic topic) {
            return checkName(topic.getTopicName());
        }
        throw new InvalidDestinationException("the destination must be a queue or a topic, not " + destination);
    }

    static boolean isTopic(Destination destination) {
        return destination instanceof Topic && !(destination instanceof Queue);
    }

    boolean owns(String name) {
        return temporary.containsKey(name);
    }

    static boolean isTemporary(String name) {
        return name.startsWith("tmp.") && TEMPORARY.matcher(name).matches();
    }

    Destination named(String name, boolean topic) {
        if (isTemporary(name)) {
            return topic ? new JmsTemporaryTopic(name, this) : new JmsTemporaryQueue(name, this);
        }
        return topic ? new HandfastTopic(name) : new HandfastQueue(name);
    }

    /** Returns whether a message is copied, because the destination is a topic or a list. */
    boolean checkForSending(Destination destination) throws JMSException {
        String given = givenName(destination);
        List<String> names = translated(() -> QueueNames.all(given));
        boolean copied = names.size() > 1 || isTopic(destination);
        for (String name : names) {
            copied |= checkForSending(name);
        }
        return copied;
    }

    /** Returns whether the name is a topic's. The server drops a send to a temporary queue that is gone (Q26). */
    private boolean checkForSending(String name) throws JMSException {
        if (isTemporary(name)) {
            checkNotDeleted(name);
            return false;
        }
        Boolean topic = known.get(name);
        if (topic == null) {
            QueueKind kind = show(name);
            topic = kind != null && kind.isTopic();
            if (known.size() < REMEMBERED_MAX) {
                known.put(name, topic);
            }
        }
        return topic;
    }

    /**
     * Refuses a send to a queue that is really a topic and would drop the message. Once that topic has had a
     * subscriber, the program is taken to publish on purpose. Follows {@link #checkForSending}.
     */
    void checkNotDropped(Destination destination) throws JMSException {
        List<String> names = QueueNames.all(givenName(destination));
        String name = names.get(0);
        if (isTopic(destination) || names.size() > 1 || !known.getOrDefault(name, false) || subscribed.contains(name)) {
            return;
        }
        QueueKind kind = show(name);
        if (kind != null && kind.isTopic() && !kind.hasSubscribers()) {
            throw new InvalidDestinationException(name + " is a topic without subscribers, which would drop the "
                    + "message; name it with createTopic, or send to a queue");
        }
        subscribed.add(name);
    }

    /** Returns null if the destination cannot be inspected. */
    QueueKind checkForReceiving(Destination destination) throws JMSException {
        String name = nameOf(destination);
        checkNotDeleted(name);
        if (isTemporary(name) && !temporary.containsKey(name)) {
            throw new InvalidDestinationException("only the connection that has created " + name + " receives from it");
        }
        QueueKind kind = show(name);
        if (kind != null && kind.isTopic() != isTopic(destination)) {
            throw new InvalidDestinationException(kind.isTopic() ? name + " is a topic; name it with createTopic"
                    : name + " is not a topic; name it with createQueue, or create it with --topic");
        }
        return kind;
    }

    private void checkNotDeleted(String name) throws InvalidDestinationException {
        if (deleted.contains(name)) {
            throw new InvalidDestinationException("the temporary destination " + name + " has been deleted");
        }
    }

    /** Returns null for a queue of a remote, and if this user may not see it. */
    private QueueKind show(String name) throws JMSException {
        try {
            return client.queueKind(name);
        } catch (HandfastException error) {
            if (Errors.isRefusal(error, RefusedException.ACCESS_DENIED)
                    || name.contains("@") && Errors.isRefusal(error, RefusedException.QUEUE_NOT_FOUND)) {
                return null;
            }
            throw invalidDestination(error);
        }
    }

    /** Translates the failure of a request in which only a destination can be invalid. */
    static JMSException invalidDestination(HandfastException error) {
        return Errors.isRefusal(error, RefusedException.INVALID)
                ? Errors.linked(new InvalidDestinationException(error.getMessage()), error) : Errors.translate(error);
    }

    /** Returns the source for a consumer of a queue. */
    Source source(Destination queue, String selector) throws JMSException {
        String name = nameOf(queue);
        String correlationId = Selector.correlationId(selector);
        QueueKind kind = checkForReceiving(queue);
        if (Selector.normalize(selector) == null) {
            return new Source(name, null, null);
        }
        if (correlationId != null && kind != null && "correlation".equals(kind.order())) {
            return new Source(name, CorrelationIds.toNative(correlationId), null);
        }
        Errors.runChecked(() -> client.checkSelector(name, selector));
        return new Source(name, null, ArtemisProperties.translate(selector));
    }

    private boolean hasConsumer(String name) throws JMSException {
        for (JmsSession session : sessions) {
            if (session.consumesFrom(name)) {
                return true;
            }
        }
        return false;
    }

    Destination createTemporary(boolean topic) throws JMSException {
        handfast.TemporaryQueue queue =
                Errors.checked(() -> client.createTemporaryQueue(topic ? Map.of("topic", "true") : Map.of()));
        temporary.put(queue.name(), queue);
        return named(queue.name(), topic);
    }

    /** Does nothing if the destination has been deleted before, also by closing its connection. */
    void deleteTemporary(String name) throws JMSException {
        if (closed || deleted.contains(name)) {
            return;
        }
        if (hasConsumer(name)) {
            throw new IllegalStateException(name + " still has consumers; close them first");
        }
        handfast.TemporaryQueue queue = temporary.remove(name);
        if (queue == null) {
            throw new JMSException("only the connection that has created " + name + " deletes it");
        }
        deletions.delete(queue);
        synchronized (deleted) {
            if (deleted.add(name) && deleted.size() > REMEMBERED_MAX) {
                deleted.remove(deleted.iterator().next());
            }
        }
    }

    void close() {
        closed = true;
        temporary.values().forEach(deletions::delete);
        temporary.clear();
    }
}
