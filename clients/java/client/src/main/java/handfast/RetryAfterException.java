package handfast;

import java.time.Duration;
import java.util.List;
import java.util.Objects;

/**
 * Rolls back, and has the received messages delivered again after a delay. That counts no failure and raises no alert.
 * Later messages wait as for any retry.
 */
public class RetryAfterException extends RequestedRollbackException {
    private static final long serialVersionUID = 1;
    private static final Duration DELAY_MAX = Duration.ofDays(365);

    private final Duration delay;

    /**
     * Asks for a retry after this delay.
     *
     * @throws IllegalArgumentException unless the delay is from 0 to 365 days
     */
    public RetryAfterException(Duration delay) {
        this(delay, null);
    }

    /** The same with a cause, which the server does not get. */
    public RetryAfterException(Duration delay, Throwable cause) {
        super("the handler asked for a retry after " + text(delay), cause);
        this.delay = delay;
    }

    private static String text(Duration delay) {
        if (Objects.requireNonNull(delay, "delay").isNegative() || delay.compareTo(DELAY_MAX) > 0) {
            throw new IllegalArgumentException("the delay of a retry must be from 0 to 365 days, but is " + delay);
        }
        long millis = Clock.millis("delay", delay);
        return millis % 1_000 == 0 ? millis / 1_000 + "s" : millis + "ms";
    }

    /** Returns the time from the rollback to the next delivery. */
    public Duration delay() {
        return delay;
    }

    @Override
    final Verdict verdict() {
        return new Verdict(Blame.UNKNOWN, getMessage(), delay, List.of());
    }
}
