package handfast;

import java.time.Duration;
import java.util.Objects;
import java.util.concurrent.locks.LockSupport;

/** Monotonic time in milliseconds, and the conversion of durations to it. */
final class Clock {
    /** Longer durations are cut to these 100 years, so that sums of times cannot overflow. */
    static final long FOREVER = 100L * 365 * 24 * 3_600_000;

    private Clock() { }

    static long now() {
        return System.nanoTime() / 1_000_000;
    }

    /** A negative wait means none, as for the time that is left until a deadline. */
    static long waitMs(Duration wait) {
        return Objects.requireNonNull(wait, "wait").isNegative() ? 0 : millis("wait", wait);
    }

    /** Rounds up, because the server gives zero a meaning of its own. */
    static long millis(String name, Duration value) {
        if (Objects.requireNonNull(value, name).isNegative()) {
            throw new IllegalArgumentException(name + " must not be negative, but is " + value);
        }
        return value.getSeconds() >= FOREVER / 1_000 ? FOREVER : value.plusNanos(999_999).toMillis();
    }

    /** Sleeps for the whole time, and keeps an interrupt for the caller. */
    static void pause(long millis) {
        boolean interrupted = false;
        long until = now() + millis;
        for (long left = millis; left > 0; left = until - now()) {
            interrupted |= Thread.interrupted();
            LockSupport.parkNanos(left * 1_000_000);
        }
        if (interrupted) {
            Thread.currentThread().interrupt();
        }
    }
}
