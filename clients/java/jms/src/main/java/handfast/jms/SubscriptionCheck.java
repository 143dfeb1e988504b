package handfast.jms;

import handfast.Handfast;
import handfast.Received;
import jakarta.jms.InvalidDestinationException;
import jakarta.jms.JMSException;
import java.time.Duration;
import java.util.function.Consumer;

/**
 * Finds out that a consumer's subscription has ended, which a receive from its queue does not tell. Its methods throw
 * InvalidDestinationException then. Only the thread that has the session's turn calls them.
 */
final class SubscriptionCheck {
    /** The longest wait of a receive, and the time between two requests of each kind while all is well. */
    static final Duration INTERVAL = Duration.ofSeconds(5);

    private final Handfast client;
    private final String queue;
    private final SubscriptionClaim claim;
    private final Errors.Action remoteCheck;
    private final Consumer<Received> onCopy;
    private Deadline queueDue = next();
    private Deadline topicDue = next();
    private boolean hasEnded;
    private boolean hasGap;

    /** For a local topic. {@code claim} is null for a temporary queue, whose name is never used again. */
    SubscriptionCheck(Handfast client, String queue, SubscriptionClaim claim) {
        this(client, queue, claim, () -> {}, copy -> {});
    }

    SubscriptionCheck(Handfast client, String queue, SubscriptionClaim claim, Errors.Action remoteCheck,
            Consumer<Received> onCopy) {
        this.client = client;
        this.queue = queue;
        this.claim = claim;
        this.remoteCheck = remoteCheck;
        this.onCopy = onCopy;
    }

    private static Deadline next() {
        return Deadline.in(INTERVAL.toMillis());
    }

    void noteGap() {
        hasGap = true;
    }

    /** Checks that the queue is still the one that the consumer has opened. It reports a gap once. */
    void checkQueue() throws JMSException {
        if (hasGap) {
            hasGap = false;
            throw new JMSException("the subscription of " + queue + " had ended, for example with its topic, and may "
                    + "have missed messages; this consumer has subscribed again");
        }
        if (claim != null) {
            if (hasEnded) {
                throw ended();
            }
            boolean isDue = queueDue.hasPassed();
            claim.keep(isDue);
            queueDue = isDue ? next() : queueDue;
        }
    }

    /** A deleted topic looks like one whose subscriptions are hidden, so the message names both causes. */
    private InvalidDestinationException ended() {
        return new InvalidDestinationException(queue + " gets no more messages, because its topic has been deleted or "
                + "it has been unsubscribed, unless another user has subscribed it and this one lacks "
                + "GetQueueProperties on the topic; create a new consumer");
    }

    /** Follows a receive that has not found the queue, so that a later one of that name is not taken for it. */
    void doubtQueue() {
        queueDue = Deadline.in(0);
    }

    void noteCopy(Received copy) {
        onCopy.accept(copy);
    }

    /** Follows an empty receive, so that the consumer first gets the copies that were made. */
    void checkTopic() throws JMSException {
        if (topicDue.hasPassed()) {
            if (Errors.checked(() -> client.subscriptions(queue)).isEmpty()) {
                hasEnded = true;
                throw ended();
            }
            topicDue = next();
        }
        Errors.runChecked(remoteCheck);
    }
}
