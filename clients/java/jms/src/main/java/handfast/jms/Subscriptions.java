package handfast.jms;

import static handfast.QueueNames.shellWord;

import handfast.Handfast;
import handfast.HandfastException;
import handfast.PeekOptions;
import handfast.QueueInfo;
import handfast.QueueKind;
import handfast.RefusedException;
import handfast.Subscription;
import jakarta.jms.IllegalStateException;
import jakarta.jms.InvalidDestinationException;
import jakarta.jms.JMSException;
import jakarta.jms.JMSSecurityException;
import jakarta.jms.Topic;
import java.time.Instant;
import java.util.Comparator;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * Maps the subscriptions of the specification to queues that are subscribed to a topic. A named one is found by its
 * queue's type, which identifies the client ID and the name. The queue's label identifies the topic and the filter.
 *
 * <p>Any user can create a queue with these settings, and would read the topic through it. So a queue is subscribed
 * only by the call that has created it, or again by the user of its subscription.
 */
final class Subscriptions {
    /** The kinds of named subscription. */
    enum Kind { DURABLE, SHARED_DURABLE, SHARED }

    private static final String ORDER = "order";
    private static final String SUSPENDED = "suspended";
    /** Follows the label of a queue while one for another topic is to replace it. Until then it is intact. */
    private static final String MOVING = " moving";
    private static final int NAME_MAX = 124;
    private static final int HASH_DIGITS = 12;
    /** How long another consumer may take to subscribe the queue that it has created. */
    private static final long SUBSCRIBED_WITHIN_MS = 15_000;
    /** How long other processes may take to open a subscription, including their own waits. */
    private static final long OPENED_WITHIN_MS = 30_000;
    private static final Pattern NOT_IN_NAMES = Pattern.compile("[\\p{Cc}\\s\\\\;+,\"@*]");
    /** The consumers of one process open and close a subscription in turn. */
    private static final Object[] LOCKS = Stream.generate(Object::new).limit(64).toArray();

    private record Identity(boolean durable, String clientId, String name) {
        String hash() {
            return Texts.hash(Boolean.toString(durable), clientId, name);
        }

        String queueType() {
            return "jms subscription " + hash();
        }

        /** An earlier version of the provider can have left such a queue in a change. */
        String standbyType() {
            return "jms standby " + hash();
        }

        String claimType() {
            return "jms consumer " + hash();
        }

        String openingType() {
            return "jms opening " + hash();
        }

        Object lock() {
            return LOCKS[Math.floorMod(hashCode(), LOCKS.length)];
        }
    }

    private final Handfast client;
    private final Destinations destinations;
    private final Deletions deletions;
    private final Subscriber subscriber;
    private final SubscriptionChange change;
    /** Whether the consumer that is opening a resumed subscription has to report a gap. */
    private final Map<Identity, Boolean> gaps = new ConcurrentHashMap<>();

    Subscriptions(Handfast client, Destinations destinations, Deletions deletions) {
        this.client = client;
        this.destinations = destinations;
        this.deletions = deletions;
        subscriber = new Subscriber(client);
        change = new SubscriptionChange(client, subscriber);
    }

    /** Subscribes a temporary queue, which ends with its consumer. */
    Source unnamed(Topic topic, Filter filter) throws JMSException {
        destinations.checkForReceiving(topic);
        return subscribeTemporary(topic.getTopicName(), filter);
    }

    private Source subscribeTemporary(String topic, Filter filter) throws JMSException {
        handfast.TemporaryQueue queue = Errors.checked(() -> client.createTemporaryQueue(Map.of()));
        try {
            filter.subscribe(client, subscriber, topic, queue.name());
            return new Source(queue.name(), () -> deletions.delete(queue),
                    new SubscriptionCheck(client, queue.name(), null), () -> subscribeTemporary(topic, filter));
        } catch (HandfastException error) {
            queue.close();
            throw Destinations.invalidDestination(error);
        } catch (JMSException error) {
            queue.close();
            throw error;
        }
    }

    Source named(Kind kind, Topic topic, String clientId, String name, Filter filter) throws JMSException {
        String topicName = Destinations.nameOf(topic);
        if (kind == Kind.DURABLE && clientId == null) {
            throw new IllegalStateException("an unshared durable subscription needs a client ID; call setClientID");
        }
        if (kind != Kind.SHARED && Destinations.isTemporary(topicName)) {
            throw new InvalidDestinationException("a temporary topic cannot have a durable subscription");
        }
        Identity identity = new Identity(kind != Kind.SHARED, clientId, checkName(name));
        QueueKind info = destinations.checkForReceiving(topic);
        // The one consumer of an unshared subscription gets all messages in order anyway.
        String order = info == null || kind == Kind.DURABLE || "queue".equals(info.order()) ? null : info.order();
        synchronized (identity.lock()) {
            OpeningLock lock = new OpeningLock(client, identity.openingType(), Deadline.in(OPENED_WITHIN_MS));
            return Errors.checked(() -> lock.holding(name, () -> claimAndOpen(kind, identity, topicName, filter, order,
                    () -> named(kind, topic, clientId, name, filter))));
        }
    }

    private Source claimAndOpen(Kind kind, Identity identity, String topic, Filter filter, String order,
            Errors.Call<Source> renewal) throws JMSException {
        Claim claim = Errors.checked(() -> Claim.make(client, identity.claimType()));
        try {
            String queue = Errors.checked(() -> open(kind, identity, claim, topic, filter, order));
            if (!claim.isContested()) {
                Errors.runChecked(() -> deleteLeftovers(identity, claim.queues(), queue));
            }
            String label = label(kind, topic, filter);
            SubscriptionClaim kept =
                    Errors.checked(() -> new SubscriptionClaim(client, claim, queue, label, kind != Kind.DURABLE));
            SubscriptionCheck check = Errors.checked(() -> watch(topic, queue, kept));
            if (Boolean.TRUE.equals(gaps.remove(identity))) {
                check.noteGap();
            }
            return identity.durable() ? new Source(queue, kept::release, check, null)
                    : new Source(queue, leave(identity, kept, queue), check, renewal);
        } catch (JMSException error) {
            claim.release();
            throw error;
        }
    }

    private SubscriptionCheck watch(String topic, String queue, SubscriptionClaim claim) {
        subscriber.remember(topic, queue, claim.createdAt());
        if (!topic.contains("@")) {
            return new SubscriptionCheck(client, queue, claim);
        }
        RemoteCheck remote = RemoteCheck.of(topic, queue, claim.createdAt());
        remote.warnOfHiddenLetters(client);
        return new SubscriptionCheck(client, queue, claim, () -> remote.run(client, subscriber), remote::noteCopy);
    }

    private static String sharing(Kind kind) {
        return kind == Kind.DURABLE ? "unshared " : "shared ";
    }

    private static String label(Kind kind, String topic, Filter filter) {
        return sharing(kind) + Texts.hash(topic.toLowerCase(Locale.ROOT), filter.identity());
    }

    private static boolean isMoving(QueueInfo queue) {
        return queue.settings().getOrDefault("label", "").endsWith(MOVING);
    }

    /** Returns the label that the queue has outside of a move. */
    private static String labelOf(QueueInfo queue) {
        String label = queue.settings().getOrDefault("label", "");
        return isMoving(queue) ? label.substring(0, label.length() - MOVING.length()) : label;
    }

    /** Any other queue with the type of a subscription may only have copied the settings. */
    private boolean isPartOfChange(QueueInfo queue) {
        return isMoving(queue) || !client.subscriptions(queue.name()).isEmpty();
    }

    /** {@code order} is the setting that the queue is to have, or null. */
    private String open(Kind kind, Identity identity, Claim claim, String topic, Filter filter, String order)
            throws JMSException {
        String sharing = sharing(kind);
        String label = label(kind, topic, filter);
        // An interrupted change of the topic leaves two queues, and a consumer can ask for either.
        List<QueueInfo> marked = claim.queues().stream()
                .filter(queue -> identity.queueType().equals(queue.settings().get("type")))
                .sorted(Comparator.comparing((QueueInfo queue) -> !label.equals(labelOf(queue)))
                        .thenComparing(queue -> !isMoving(queue))).toList();
        QueueInfo subscribed =
                marked.stream().filter(queue -> isSubscribed(queue.name(), topic)).findFirst().orElse(null);
        QueueInfo existing = subscribed != null || marked.isEmpty() ? subscribed : marked.get(0);
        String oldLabel = existing == null ? label : labelOf(existing);
        String subscription = "the subscription " + identity.name();
        if (!oldLabel.startsWith(sharing)) {
            throw new JMSException(subscription + " exists and is not " + sharing.strip() + "; unsubscribe first");
        }
        if (claim.isContested() && kind == Kind.DURABLE) {
            throw new IllegalStateException(subscription + " already has a consumer; use createSharedDurableConsumer");
        }
        if (claim.isContested() && marked.stream().anyMatch(Subscriptions::isMoving)) {
            throw new JMSException(subscription + " is being changed to another topic, whose remote may not have "
                    + "answered; see `handfast remote list`, and try again");
        }
        if (claim.isContested() && !oldLabel.equals(label)) {
            throw new IllegalStateException(subscription + " has consumers with another topic or selector");
        }
        // A subscription that is not durable, and has neither consumer nor transaction, was left by a killed process.
        boolean left = existing != null && !identity.durable()
                && existing.locked() + existing.inDoubt() + existing.waitingReceives() == 0;
        String keptOrder = order == null && subscribed != null ? subscribed.settings().get(ORDER) : order;
        Map<String, String> settings = new HashMap<>(Map.of("type", identity.queueType(), "label", label));
        if (keptOrder != null) {
            settings.put(ORDER, keptOrder);
        }
        if (existing == null) {
            return createAndAwait(identity, topic, filter, settings);
        }
        String queue = existing.name();
        if (!oldLabel.equals(label)) {
            return changed(identity, claim, queue, topic, filter, settings,
                    new SubscriptionChange.Labels(oldLabel, sharing + "changing", label));
        }
        if (left && !claim.isContested()) {
            client.deleteQueue(queue, true);
            return createAndAwait(identity, topic, filter, settings);
        }
        if (isMoving(existing)) {
            client.setQueue(queue, Map.of("label", label));
        }
        if (subscribed == null) {
            // One that is not durable reports its gap when it renews itself, and an interrupted change has had no gap.
            return resume(identity, claim, queue, topic, filter, settings, identity.durable() && marked.size() == 1);
        }
        if (identity.durable() && !claim.isContested() && !isMoving(subscribed)
                && marked.stream().anyMatch(other -> other != subscribed && isPartOfChange(other))) {
            change.confirmMove(topic, queue);
        }
        if (order != null && !subscribed.settings().containsKey(ORDER)) {
            setOrder(queue, order, claim);
        }
        return queue;
    }

    /** Gives the subscription another topic or filter, and returns its queue. */
    private String changed(Identity identity, Claim claim, String queue, String topic, Filter filter,
            Map<String, String> settings, SubscriptionChange.Labels labels) throws JMSException {
        if (!identity.durable()) {
            change.ending(claim, queue, labels, () -> {
                client.deleteQueue(queue, true);
                return queue;
            });
            return createAndAwait(identity, topic, filter, settings);
        }
        QueueInfo info = client.queue(queue);
        if (info.locked() + info.inDoubt() > 0) {
            throw new IllegalStateException("the subscription " + identity.name() + " cannot change, because it has a "
                    + "message that is not acknowledged or committed yet");
        }
        if (names(identity, topic).stream().noneMatch(queue::equalsIgnoreCase)) {
            SubscriptionChange.Labels moving =
                    new SubscriptionChange.Labels(labels.before(), labels.before() + MOVING, labels.after());
            return change.ending(claim, queue, moving, () -> move(identity, queue, topic, filter, settings));
        }
        if (topic.contains("@")) {
            // The server would say that the topic does not exist.
            checkNotSuspended(queue, topic, identity);
        }
        // A refusal of the new subscription must come before the old one changes.
        tryCreating(queue);
        Subscription old = subscriber.find(topic, queue);
        if (old != null && change.inPlace(claim, topic, queue, filter, labels)) {
            return queue;
        }
        trySubscribing(topic, filter, old == null && info.messages() + info.scheduled() > 0);
        if (old != null) {
            throw new JMSException("the subscription " + identity.name() + " would miss publications in a change, "
                    + (old.user().equals(subscriber.name())
                            ? "because the server refuses to replace its filter"
                            : "because it is another user's; change it as " + userOf(old))
                    + ", or unsubscribe first");
        }
        checkNotHidden(queue, topic);
        change.ending(claim, queue, labels, () -> {
            change.delete(queue);
            return queue;
        });
        return createAndAwait(identity, topic, filter, settings);
    }

    /** Handles a queue that has the right label, but no active subscription that this user sees. */
    private String resume(Identity identity, Claim claim, String queue, String topic, Filter filter,
            Map<String, String> settings, boolean hasGap) throws JMSException {
        if (subscriber.hasLost(queue)) {
            filter.subscribe(client, subscriber, topic, queue);
            gaps.put(identity, hasGap);
            return queue;
        }
        Instant createdAt = client.queueCreatedAt(queue);
        // Another consumer may be about to subscribe it.
        if (becomesSubscribed(queue, topic, claim.isContested() ? SUBSCRIBED_WITHIN_MS : 0)) {
            return queue;
        }
        checkNotHidden(queue, topic);
        checkNotSuspended(queue, topic, identity);
        QueueInfo info = client.queue(queue);
        if (info.messages() + info.scheduled() + info.locked() + info.inDoubt() > 0 || isSubscribed(queue, topic)
                || !createdAt.equals(client.queueCreatedAt(queue))) {
            return awaitSubscribed(queue, topic, claim.isContested() ? SUBSCRIBED_WITHIN_MS : 0);
        }
        Map<String, String> kept = new HashMap<>(settings);
        kept.putAll(info.settings());
        // Another user may have created the queue, and would read the topic through its dead letters.
        String letters = kept.remove("dead-letter");
        tryCreating(queue);
        trySubscribing(topic, filter, false);
        change.delete(queue);
        if (letters != null) {
            Errors.LOG.log(System.Logger.Level.WARNING, queue + " is created again without --dead-letter " + letters);
        }
        gaps.put(identity, hasGap);
        return createAndAwait(identity, topic, filter, kept);
    }

    private void checkNotHidden(String queue, String topic) throws JMSException {
        if (subscriber.mayOverlook(topic, queue)) {
            throw new JMSSecurityException("this user cannot see whether another one has subscribed " + queue + " to "
                    + topic + "; run `handfast queue grant " + shellWord(topic) + " USER GetQueueProperties`");
        }
    }

    /** The copies for a suspended subscription become dead letters. A new queue in its place would miss some. */
    private void checkNotSuspended(String queue, String topic, Identity identity) throws JMSException {
        Subscription found = subscriber.find(topic, queue);
        if (identity.durable() && found != null && found.state().equals(SUSPENDED)) {
            throw new JMSSecurityException("the subscription of " + queue + " is suspended; give " + userOf(found)
                    + " ReceiveMessage on " + topic + " and WriteMessage on " + queue + ", or unsubscribe first");
        }
    }

    static String userOf(Subscription subscription) {
        return subscription.user().isEmpty() ? "the administrator" : subscription.user();
    }

    /** Throws the refusal of a new subscription. A remote's topic takes no temporary one, so another stands in. */
    private void trySubscribing(String topic, Filter filter, boolean hasBacklog) throws JMSException {
        if (!topic.contains("@")) {
            subscribeTemporary(topic, filter).release().run();
            return;
        }
        filter.checkForRemote();
        try (handfast.TemporaryQueue local = client.createTemporaryQueue(Map.of("topic", "true"))) {
            subscribeTemporary(local.name(), filter).release().run();
        }
        if (hasBacklog) {
            // The stand-in has not shown that the user may still read the remote's topic.
            client.peek(topic, PeekOptions.first(1));
        }
    }

    /** Deletes what an interrupted change has left beside the {@code current} queue, which may be null. */
    private void deleteLeftovers(Identity identity, List<QueueInfo> queues, String current) {
        for (QueueInfo queue : queues) {
            String type = queue.settings().get("type");
            boolean isOther = identity.durable() && identity.queueType().equals(type)
                    && !queue.name().equalsIgnoreCase(current);
            try {
                if (identity.standbyType().equals(type) || isOther && isPartOfChange(queue)) {
                    change.delete(queue.name());
                }
            } catch (RefusedException error) {
                if (error.code() != RefusedException.QUEUE_NOT_FOUND) {
                    Errors.LOG.log(System.Logger.Level.WARNING, queue.name() + " stays: " + error.getMessage());
                }
            }
        }
    }

    /** Throws what the creation of an existing queue would after its deletion. The server checks permissions first. */
    private void tryCreating(String queue) {
        try {
            client.createQueue(queue);
        } catch (RefusedException error) {
            if (error.code() != RefusedException.QUEUE_EXISTS) {
                throw error;
            }
        }
    }

    /** Replaces the queue by one for another topic. A refusal, or a remote that is silent, leaves only the old one. */
    private String move(Identity identity, String old, String topic, Filter filter, Map<String, String> settings)
            throws JMSException {
        // The queue for a remote's topic has only one possible name.
        RemoteRequest request = change.nextRequest(topic, names(identity, topic).get(0));
        String created = create(identity, topic, filter, settings);
        try {
            change.awaitAcceptance(request, topic, created);
            change.delete(old);
        } catch (JMSException | RefusedException error) {
            if (!Errors.isRefusal(error, RefusedException.QUEUE_NOT_FOUND)) {
                deleteRefused(created, error);
                throw error;
            }
        }
        return created;
    }

    /** With a backlog, the server changes the order only between "queue" and "key". One consumer may drain it. */
    private void setOrder(String queue, String order, Claim claim) throws JMSException {
        try {
            client.setQueue(queue, Map.of(ORDER, order));
        } catch (RefusedException error) {
            if (claim.isContested()) {
                throw Errors.linked(new IllegalStateException(queue + " lacks the --order " + order + " of its topic, "
                        + "so it takes only one consumer until it has that setting: " + error.getMessage()), error);
            }
        }
    }

    private boolean isSubscribed(String queue, String topic) {
        return client.subscriptions(queue).stream()
                .anyMatch(each -> each.topic().equalsIgnoreCase(topic) && !each.state().equals(SUSPENDED));
    }

    private String awaitSubscribed(String queue, String topic, long millis) throws JMSException {
        if (!becomesSubscribed(queue, topic, millis)) {
            checkNotHidden(queue, topic);
            throw new JMSException(queue + " is marked as the queue of this subscription, but gets no messages "
                    + "from " + topic + "; run `handfast queue delete " + shellWord(queue)
                    + "`, which dead-letters its messages, "
                    + "create the consumer again, and then, if they belong to it, run `handfast dead-letter return "
                    + "--all --queue " + shellWord(queue) + "`");
        }
        return queue;
    }

    private boolean becomesSubscribed(String queue, String topic, long millis) throws JMSException {
        return Deadline.in(millis).await(() -> isSubscribed(queue, topic));
    }

    /** Names the queue TOPIC.CLIENT.NAME, with a hash at the end if that is not possible or is taken. */
    private static List<String> names(Identity identity, String topic) {
        String plain = topic + "." + (identity.clientId() == null ? "" : identity.clientId() + ".") + identity.name();
        String allowed = Texts.truncate(NOT_IN_NAMES.matcher(plain).replaceAll("_"), NAME_MAX - HASH_DIGITS - 1);
        String hashed = allowed + "." + identity.hash().substring(0, HASH_DIGITS);
        return identity.durable() && allowed.equals(plain) ? List.of(plain, hashed) : List.of(hashed);
    }

    private String createAndAwait(Identity identity, String topic, Filter filter, Map<String, String> wanted)
            throws JMSException {
        String queue = create(identity, topic, filter, wanted);
        if (!change.awaitFirstAnswer(topic, queue)) {
            change.delete(queue);
            throw new JMSException("the subscription " + identity.name() + " was not made, because the remote of "
                    + topic + " has not answered; see `handfast remote list`, and try again");
        }
        return queue;
    }

    private String create(Identity identity, String topic, Filter filter, Map<String, String> wanted)
            throws JMSException {
        String label = wanted.get("label");
        List<String> names = names(identity, topic);
        for (String queue : names) {
            try {
                client.createQueue(queue, wanted);
                subscribeCreated(topic, queue, filter);
                return queue;
            } catch (RefusedException error) {
                if (error.code() != RefusedException.QUEUE_EXISTS) {
                    throw error;
                }
            }
            // Another process may have created the same subscription just now.
            Map<String, String> settings = settingsOfExisting(identity, queue);
            if (identity.queueType().equals(settings.get("type")) && label.equals(settings.get("label"))) {
                return awaitSubscribed(queue, topic, SUBSCRIBED_WITHIN_MS);
            }
        }
        throw new JMSException("the subscription " + identity.name() + " needs the queue "
                + names.get(names.size() - 1) + ", which exists");
    }

    /** A refusal leaves no queue behind. */
    private void subscribeCreated(String topic, String queue, Filter filter) throws JMSException {
        try {
            filter.subscribe(client, subscriber, topic, queue);
        } catch (JMSException | RefusedException refusal) {
            deleteRefused(queue, refusal);
            throw refusal;
        }
    }

    private void deleteRefused(String queue, Exception refusal) {
        try {
            if (!(refusal instanceof RefusedException refused && refused.mayHaveHappened())) {
                client.deleteQueue(queue, true);
            }
        } catch (HandfastException error) {
            refusal.addSuppressed(error);
        }
    }

    private Map<String, String> settingsOfExisting(Identity identity, String queue) throws JMSException {
        try {
            return client.queue(queue).settings();
        } catch (RefusedException hidden) {
            if (hidden.code() != RefusedException.QUEUE_NOT_FOUND) {
                throw hidden;
            }
            throw Errors.linked(new JMSException("the subscription " + identity.name() + " needs the queue " + queue
                    + ", which belongs to another user; choose another name, or get permissions on it"), hidden);
        }
    }

    /** Returns what ends a consumer of a shared subscription that is not durable. The last one deletes the queue. */
    private Runnable leave(Identity identity, SubscriptionClaim claim, String queue) {
        return () -> {
            claim.release();
            deletions.whenUnlocked(queue, () -> deleteIfUnused(identity, queue));
        };
    }

    private void deleteIfUnused(Identity identity, String queue) {
        synchronized (identity.lock()) {
            try {
                List<QueueInfo> queues = client.queues();
                if (Claim.find(queues, identity.claimType()).isEmpty()
                        && Claim.find(queues, identity.queueType()).isPresent()) {
                    client.deleteQueue(queue, true);
                }
            } catch (HandfastException error) {
                Errors.LOG.log(System.Logger.Level.WARNING, queue + " was not deleted: " + error.getMessage());
            }
        }
    }

    void unsubscribe(String clientId, String name) throws JMSException {
        Identity identity = new Identity(true, clientId, checkName(name));
        synchronized (identity.lock()) {
            List<QueueInfo> queues = Errors.checked(client::queues);
            if (Claim.find(queues, identity.claimType()).isEmpty()) {
                String current = Claim.find(queues, identity.queueType()).map(QueueInfo::name).orElse(null);
                Errors.runChecked(() -> deleteLeftovers(identity, queues, current));
            }
            QueueInfo queue = Claim.find(queues, identity.queueType()).orElseThrow(() ->
                    new InvalidDestinationException("there is no durable subscription " + name + " with "
                            + (clientId == null ? "no client ID" : "the client ID " + clientId)));
            if (Claim.find(queues, identity.claimType()).isPresent() || queue.locked() + queue.inDoubt() > 0) {
                throw new IllegalStateException("the subscription " + name
                        + " has a consumer, or a message that is not acknowledged or committed yet");
            }
            Errors.runChecked(() -> client.deleteQueue(queue.name(), true));
        }
    }

    private static String checkName(String name) throws InvalidDestinationException {
        if (name == null || name.isEmpty()) {
            throw new InvalidDestinationException("a subscription needs a name");
        }
        return name;
    }
}
