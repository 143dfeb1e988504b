package handfast.jms;

import static handfast.QueueNames.shellWord;

import handfast.Handfast;
import handfast.Received;
import handfast.RefusedException;
import handfast.Subscription;
import jakarta.jms.JMSException;
import java.time.Instant;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;

/**
 * Requests an idle subscription again when its remote has reported its end, and from time to time in case this user
 * cannot see the report. This restores it at a topic that was created again, and is refused without one. A process has
 * one check for a queue.
 */
final class RemoteCheck {
    private static final QueueMemory<RemoteCheck> ALL = new QueueMemory<>();
    private static final long INTERVAL_MS = 60_000;
    /** The first pause before a look for the answer, and before a refused request is repeated. Both double. */
    private static final long PAUSE_MS = 1_000;

    private final String topic;
    private final String queue;
    private final RemoteRequest request;
    private final AtomicBoolean isOpened = new AtomicBoolean();
    /** The latest arrival of a copy that this process has received, or else the creation of the queue. */
    private final AtomicReference<Instant> workedAt;
    private Deadline due = Deadline.in(0);
    private Deadline endDue = Deadline.in(0);
    private long lookMs = PAUSE_MS;
    private long retryMs = PAUSE_MS;
    private boolean isFirst = true;
    private boolean isAsking;
    /** Why the last request that has an answer was refused, or null. */
    private String refusal;
    /** When the remote has reported an end, and the subscription then. Null after an accepted request. */
    private Instant endedAt;
    private Subscription ended;

    private RemoteCheck(String topic, String queue, Instant createdAt) {
        this.topic = topic;
        this.queue = queue;
        request = new RemoteRequest(topic, queue);
        workedAt = new AtomicReference<>(createdAt);
    }

    static RemoteCheck of(String topic, String queue, Instant createdAt) {
        return ALL.keep(queue, createdAt, new RemoteCheck(topic, queue, createdAt));
    }

    /** Only the first call looks, because a container may open a consumer for each poll. */
    void warnOfHiddenLetters(Handfast client) {
        if (isOpened.getAndSet(true)) {
            return;
        }
        RemoteRequest probe = new RemoteRequest(topic, queue);
        try {
            probe.nextRefusal(client);
        } catch (RefusedException error) {
            Errors.LOG.log(System.Logger.Level.DEBUG, "could not look at the dead letters of " + topic, error);
        }
        if (probe.areLettersHidden()) {
            Errors.LOG.log(System.Logger.Level.WARNING, "this user cannot see the dead letters of " + topic + ", or "
                    + "which queue has them, so an end of the subscription of " + queue + " may be noticed late and "
                    + "not be reported; grant it GetQueueProperties on " + topic + " and PeekMessage on any "
                    + "--dead-letter queue of that");
        }
    }

    void noteCopy(Received copy) {
        workedAt.accumulateAndGet(copy.arrivedAt(), (known, next) -> next.isAfter(known) ? next : known);
    }

    /**
     * Throws once for an end, and from a refusal until the remote has accepted a request. For a user who cannot make
     * one, it throws from an end until its dead letter is gone or a later copy arrives. It never waits for the remote.
     */
    synchronized void run(Handfast client, Subscriber subscriber) throws JMSException {
        try {
            // The answer to a request that is on its way may be older than the end.
            if (!isAsking && endDue.hasPassed()) {
                lookForEnd(client, subscriber);
            }
            if (due.hasPassed()) {
                due = Deadline.in(step(client, subscriber));
            }
        } catch (RefusedException error) {
            // The user may only read the queue.
            Errors.LOG.log(System.Logger.Level.DEBUG, "could not check the subscription of " + queue, error);
            due = Deadline.in(INTERVAL_MS);
            endDue = due;
        }
        if (refusal != null) {
            throw new RemoteRequest.Refused(topic, queue, refusal);
        }
        if (hasEnded() && !ended.user().equals(subscriber.name())) {
            throw new RemoteRequest.Refused("the remote has deleted " + topic + " or unsubscribed " + queue
                    + ", and only " + Subscriptions.userOf(ended) + " can subscribe it again; run a consumer as that "
                    + "user, and then remove the letter that `handfast dead-letter list --queue " + shellWord(topic)
                    + "` shows");
        }
    }

    private boolean hasEnded() {
        return endedAt != null && ended != null && !workedAt.get().isAfter(endedAt);
    }

    private void lookForEnd(Handfast client, Subscriber subscriber) throws JMSException {
        Instant reportedAt = request.nextEnd(client);
        endDue = Deadline.in(SubscriptionCheck.INTERVAL.toMillis());
        if (reportedAt != null) {
            due = Deadline.in(0);
            endedAt = reportedAt;
            ended = subscriber.find(topic, queue);
            throw new JMSException("the remote has deleted " + topic + " or unsubscribed " + queue + ", so "
                    + "publications may have been missed; see `handfast dead-letter list --queue " + shellWord(topic)
                    + "`");
        }
        if (hasEnded()) {
            // The letter may have been removed or returned.
            endedAt = new RemoteRequest(topic, queue).nextEnd(client);
        }
    }

    /** Returns the time until the next step. */
    private long step(Handfast client, Subscriber subscriber) {
        if (isFirst) {
            request.nextRefusal(client);
            isFirst = false;
        }
        if (request.isWaiting(client)) {
            isAsking = true;
            lookMs = doubled(lookMs);
            return lookMs;
        }
        lookMs = PAUSE_MS;
        if (isAsking) {
            refusal = request.nextRefusal(client);
            isAsking = false;
            endedAt = refusal == null ? null : endedAt;
            retryMs = refusal == null ? PAUSE_MS : doubled(retryMs);
            return refusal == null ? INTERVAL_MS : retryMs;
        }
        Subscription own = subscriber.own(topic, queue);
        if (own == null) {
            // The consumers of the subscription's user make the requests.
            refusal = request.nextRefusal(client);
            return 2 * INTERVAL_MS;
        }
        // A refusal of somebody else's request says nothing about this one.
        request.nextRefusal(client);
        client.subscribe(topic, queue, own.filters().get(0).toArray(String[]::new));
        isAsking = true;
        return PAUSE_MS;
    }

    private static long doubled(long millis) {
        return Math.min(2 * millis, INTERVAL_MS);
    }
}
