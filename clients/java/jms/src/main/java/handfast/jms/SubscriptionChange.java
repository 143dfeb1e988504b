package handfast.jms;

import static handfast.QueueNames.shellWord;

import handfast.Handfast;
import handfast.HandfastException;
import handfast.QueueInfo;
import handfast.RefusedException;
import handfast.Subscription;
import jakarta.jms.IllegalStateException;
import jakarta.jms.JMSException;
import jakarta.jms.JMSSecurityException;
import java.time.Duration;
import java.util.List;
import java.util.Map;

/** The steps that change a durable subscription. They dead-letter what the specification removes from it. */
final class SubscriptionChange {
    private static final long ANSWERED_WITHIN_MS = 15_000;
    /** How long a consumer that a change has refused may take to release its claim. */
    private static final long RELEASED_WITHIN_MS = 200;

    private final Handfast client;
    private final Subscriber subscriber;

    SubscriptionChange(Handfast client, Subscriber subscriber) {
        this.client = client;
        this.subscriber = subscriber;
    }

    /** The label of a queue before, during and after a change. No consumer asks for the second. */
    record Labels(String before, String during, String after) { }

    /**
     * Replaces the queue's filter, and then dead-letters its messages. Returns false if the subscription is another
     * user's, or the server cannot replace the filter. Then, and after a refusal, the subscription is as before.
     * After any other failure, the label makes the next consumer repeat the change.
     */
    boolean inPlace(Claim claim, String topic, String queue, Filter filter, Labels labels) throws JMSException {
        Subscription old = subscriber.own(topic, queue);
        if (old == null) {
            return false;
        }
        List<String[]> forms = filter.forms(subscriber, topic);
        RemoteRequest request = nextRequest(topic, queue);
        begin(claim, queue, labels);
        boolean isReplaced = false;
        try {
            // This needs the permission of the purge, whose refusal would come after the old filter has ended.
            client.openExclusive(queue, Duration.ZERO).close();
            resubscribe(topic, queue, forms);
            isReplaced = true;
            awaitRemote(request, topic, queue);
            // The topic may have proposed copies by the old filter just behind the resubscribe. They precede this.
            setLabel(queue, labels.during() + " backlog");
            report(queue, client.purgeQueue(queue, true));
        } catch (RefusedException | RemoteRequest.Refused error) {
            if (error instanceof RefusedException refused && refused.mayHaveHappened()) {
                throw error;
            }
            if (isReplaced) {
                restore(old);
            }
            setLabel(queue, labels.before());
            if (!isReplaced && Errors.isRefusal(error, RefusedException.INVALID)) {
                return false;
            }
            throw error;
        }
        setLabel(queue, labels.after());
        return true;
    }

    /** Runs steps that end with the deletion of the queue. If they fail, it gets its label back. */
    <T> T ending(Claim claim, String queue, Labels labels, Errors.Call<T> steps) throws JMSException {
        begin(claim, queue, labels);
        return orBackOut(queue, labels, steps);
    }

    /**
     * Marks the queue as changing, and then looks for consumers. A consumer makes its claim and then reads the label,
     * so at least one of the two sees the other.
     */
    private void begin(Claim claim, String queue, Labels labels) throws JMSException {
        setLabel(queue, labels.during());
        orBackOut(queue, labels, () -> {
            if (!Deadline.in(RELEASED_WITHIN_MS).await(() -> !isInUse(claim, queue))) {
                throw new IllegalStateException("the subscription of " + queue + " cannot change, because it has "
                        + "a consumer, or a message that is not acknowledged or committed yet");
            }
            return queue;
        });
    }

    private boolean isInUse(Claim claim, String queue) {
        if (claim.isContestedIn(client.queues())) {
            return true;
        }
        QueueInfo info = client.queue(queue);
        return info.locked() + info.inDoubt() > 0;
    }

    private <T> T orBackOut(String queue, Labels labels, Errors.Call<T> steps) throws JMSException {
        try {
            return steps.call();
        } catch (JMSException | HandfastException error) {
            try {
                setLabel(queue, labels.before());
            } catch (HandfastException second) {
                error.addSuppressed(second);
            }
            throw error;
        }
    }

    private void setLabel(String queue, String label) {
        client.setQueue(queue, Map.of("label", label));
    }

    private void resubscribe(String topic, String queue, List<String[]> forms) {
        try {
            client.resubscribe(topic, queue, forms.get(0));
        } catch (RefusedException error) {
            if (forms.size() == 1 || !Filter.refusesForm(error)) {
                throw error;
            }
            client.resubscribe(topic, queue, forms.get(1));
        }
    }

    private void restore(Subscription old) {
        List<String[]> filters = old.filters().stream().map(each -> each.toArray(String[]::new)).toList();
        client.resubscribe(old.topic(), old.queue(), filters.get(0));
        filters.stream().skip(1).forEach(each -> client.subscribe(old.topic(), old.queue(), each));
    }

    /** Returns what follows the queue's next request to the topic's remote, or null if there is nothing to follow. */
    RemoteRequest nextRequest(String topic, String queue) {
        if (!topic.contains("@")) {
            return null;
        }
        RemoteRequest request = new RemoteRequest(topic, queue);
        request.nextRefusal(client);
        return request;
    }

    /** {@code request} may be null. The old filter applies until it arrives, so an unreachable remote is no error. */
    private void awaitRemote(RemoteRequest request, String topic, String queue) throws JMSException {
        if (request == null) {
            return;
        }
        if (isAnswered(request)) {
            request.checkNotRefused(client);
        } else {
            warnOfDelay("the change of " + queue, topic);
        }
    }

    /** Throws unless the new topic is local, or its remote has accepted {@code request}. Then the old one can end. */
    void awaitAcceptance(RemoteRequest request, String topic, String queue) throws JMSException {
        if (!topic.contains("@")) {
            return;
        }
        String failure = "the subscription stays with its old topic, because ";
        if (!isAnswered(request)) {
            throw new JMSException(failure + "the remote of " + topic + " has not answered; see `handfast remote "
                    + "list`, and try again");
        }
        request.checkNotRefused(client);
        if (request.areLettersHidden()) {
            throw new JMSSecurityException(failure + "this user could overlook a refusal; grant it GetQueueProperties "
                    + "on " + topic + " and PeekMessage on any --dead-letter queue of that, or unsubscribe first");
        }
    }

    /** Does the same after an interrupted change, which has subscribed the new queue and may not have had an answer. */
    void confirmMove(String topic, String queue) throws JMSException {
        if (!topic.contains("@")) {
            return;
        }
        Subscription own = subscriber.own(topic, queue);
        if (own == null) {
            throw new JMSException("another user has begun to change the subscription of " + queue + "; create a "
                    + "consumer as that user, or unsubscribe first");
        }
        RemoteRequest request = nextRequest(topic, queue);
        client.subscribe(topic, queue, own.filters().get(0).toArray(String[]::new));
        awaitAcceptance(request, topic, queue);
    }

    /** Returns false if a remote stays silent. A refusal is left to {@link RemoteCheck}, which repeats the request. */
    boolean awaitFirstAnswer(String topic, String queue) throws JMSException {
        return !topic.contains("@") || isAnswered(new RemoteRequest(topic, queue));
    }

    private boolean isAnswered(RemoteRequest request) throws JMSException {
        return Deadline.in(ANSWERED_WITHIN_MS).await(() -> !request.isWaiting(client));
    }

    private static void warnOfDelay(String what, String topic) {
        Errors.LOG.log(System.Logger.Level.WARNING,
                what + " takes effect only when it has reached " + topic + "; see `handfast remote list`");
    }

    /** Deletes a queue, and dead-letters its messages. */
    void delete(String queue) {
        QueueInfo info = client.queue(queue);
        client.deleteQueue(queue);
        report(queue, info.messages() + info.scheduled());
    }

    private static void report(String queue, long count) {
        if (count > 0) {
            Errors.LOG.log(System.Logger.Level.WARNING, "a durable subscription has changed, so " + count
                    + " of its messages are now dead letters; see `handfast dead-letter list --queue "
                    + shellWord(queue) + "`");
        }
    }
}
