package handfast;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.time.Duration;
import java.util.Objects;

/** The options of a receive. They are immutable: each method returns a changed copy. */
public final class ReceiveOptions {
    final long waitMs;
    final byte[] key;
    final String selector;
    final Stop stop;
    final long handlerTimeoutMs;

    private ReceiveOptions(long waitMs, byte[] key, String selector, Stop stop, long handlerTimeoutMs) {
        this.waitMs = waitMs;
        this.key = key;
        this.selector = selector;
        this.stop = stop;
        this.handlerTimeoutMs = handlerTimeoutMs;
    }

    /** Waits this long for a message, but not beyond the timeout of a transaction that has begun. */
    public static ReceiveOptions waiting(Duration wait) {
        return new ReceiveOptions(Clock.waitMs(wait), null, null, null, 0);
    }

    /** Receives only messages with this order key, or with this correlation ID if the queue is ordered by that. */
    public ReceiveOptions withKey(String wanted) {
        return withKey(wanted.getBytes(UTF_8));
    }

    /** The same for a correlation ID that is not text. */
    public ReceiveOptions withKey(byte[] wanted) {
        return new ReceiveOptions(waitMs, Message.checkKey(wanted.clone()), selector, stop, handlerTimeoutMs);
    }

    /**
     * Receives only messages that match a JMS selector, such as {@code region = 'emea' AND amount > 100}. The receive
     * returns when the server has searched the queue, even if that takes longer than the wait. It cannot also have a
     * key.
     *
     * <p>It is refused with {@link RefusedException#TOO_MUCH} if too many different selectors wait on the queue.
     */
    public ReceiveOptions withSelector(String text) {
        return new ReceiveOptions(waitMs, key, Objects.requireNonNull(text, "text"), stop, handlerTimeoutMs);
    }

    /** Lets another thread end the wait. The transaction remains usable. */
    public ReceiveOptions withStop(Stop signal) {
        return new ReceiveOptions(waitMs, key, selector, Objects.requireNonNull(signal, "signal"), handlerTimeoutMs);
    }

    /**
     * Replaces the timeout of a transaction that this receive begins, unless it is zero. It is meant for listener
     * containers: in a queue with an order or {@code max-active}, the messages then stay locked after the timeout,
     * until the rollback or ten seconds after a second timeout.
     */
    public ReceiveOptions withHandlerTimeout(Duration timeout) {
        return new ReceiveOptions(waitMs, key, selector, stop, Clock.millis("timeout", timeout));
    }

    boolean isStopped() {
        return stop != null && stop.isStopped();
    }
}
