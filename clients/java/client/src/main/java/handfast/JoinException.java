package handfast;

/** A resource could not join the transaction, which can now only be rolled back. */
public final class JoinException extends HandfastException {
    private static final long serialVersionUID = 1;

    JoinException(String text) {
        super(text, false, null);
    }

    JoinException(String text, boolean retryable, Throwable cause) {
        super(text, retryable, cause);
    }
}
