package handfast;

/**
 * The connection was lost before the response arrived. Inside a transaction this is retryable, because the transaction
 * is rolled back.
 */
public final class ConnectionLostException extends RequestException {
    private static final long serialVersionUID = 1;

    ConnectionLostException(String text, boolean mayHaveHappened) {
        super(text, true, mayHaveHappened, null);
    }
}
