package handfast;

/**
 * The transaction was rolled back, or can only be rolled back. Its received messages return to their queues, unless
 * the exception's text says that they are dead-lettered.
 */
public final class RolledBackException extends NotCommittedException {
    private static final long serialVersionUID = 1;

    RolledBackException(String text, String transactionId, boolean retryable, Throwable cause) {
        super(text, transactionId, retryable, cause);
    }
}
