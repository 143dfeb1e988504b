package handfast;

/** The transaction was rolled back, or can only be rolled back. Its received messages return to their queues. */
public final class RolledBackException extends NotCommittedException {
    private static final long serialVersionUID = 1;

    RolledBackException(String text, String transactionId, boolean retryable, Throwable cause) {
        super(text, transactionId, retryable, cause);
    }
}
