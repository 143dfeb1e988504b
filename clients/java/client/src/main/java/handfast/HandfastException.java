package handfast;

/** The base class of this client's failures. The message says what failed, why, and what to do about it. */
public class HandfastException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final boolean retryable;

    HandfastException(String text, boolean retryable, Throwable cause) {
        super(text, cause);
        this.retryable = retryable;
    }

    /** Returns true if nothing took effect, and repeating the work from its start may succeed. */
    public boolean isRetryable() {
        return retryable;
    }
}
