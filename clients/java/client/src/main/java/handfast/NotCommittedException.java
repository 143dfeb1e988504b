package handfast;

/** The base class of the failures which mean that a transaction is not known to have committed. */
public class NotCommittedException extends HandfastException {
    private static final long serialVersionUID = 1;

    private final String transactionId;

    NotCommittedException(String text, String transactionId, boolean retryable, Throwable cause) {
        super(text, retryable, cause);
        this.transactionId = transactionId;
    }

    /** Returns the ID of the transaction, or null if it had not begun or is an XA branch. */
    public String transactionId() {
        return transactionId;
    }
}
