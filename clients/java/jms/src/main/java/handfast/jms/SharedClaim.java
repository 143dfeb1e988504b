package handfast.jms;

import handfast.Handfast;
import jakarta.jms.InvalidDestinationException;
import jakarta.jms.JMSException;
import java.time.Instant;

/**
 * One consumer's claim on a shared subscription that is not durable. Without a claim, the next consumer takes the queue
 * for a leftover and replaces it. So a claim that has ended with its connection is made again.
 */
final class SharedClaim {
    /** How long another process may take to replace a queue that it has just found without a claim. */
    private static final long REPLACED_WITHIN_MS = 15_000;

    private final Handfast client;
    private final String type;
    private final String queue;
    private final Instant createdAt;
    private volatile Claim claim;
    /** Until then, the queue may be replaced in spite of the claim. Null once it has been checked after that time. */
    private Deadline unsafeUntil;

    SharedClaim(Handfast client, Claim claim, String type, String queue) {
        this.client = client;
        this.claim = claim;
        this.type = type;
        this.queue = queue;
        createdAt = client.queueCreatedAt(queue);
    }

    /** Throws InvalidDestinationException if the queue has been deleted or replaced since the claim was first made. */
    void keep() throws JMSException {
        if (!claim.isHeld()) {
            Claim lost = claim;
            claim = Errors.checked(() -> Claim.make(client, type));
            unsafeUntil = Deadline.in(claim.isContested() ? REPLACED_WITHIN_MS : 0);
            lost.release();
        }
        if (unsafeUntil != null) {
            boolean isSafe = unsafeUntil.hasPassed();
            if (!createdAt.equals(Errors.checked(() -> client.queueCreatedAt(queue)))) {
                throw new InvalidDestinationException("another consumer has replaced " + queue);
            }
            unsafeUntil = isSafe ? null : unsafeUntil;
        }
    }

    void release() {
        claim.release();
    }
}
