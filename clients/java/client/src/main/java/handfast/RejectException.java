package handfast;

/**
 * Rolls back, and dead-letters the received messages at once. The messages of a batch first come again one by one, so
 * that only the bad one is rejected.
 */
public class RejectException extends RequestedRollbackException {
    private static final long serialVersionUID = 1;

    /** The dead letter shows the reason. */
    public RejectException(String reason) {
        this(reason, null);
    }

    /** The same with a cause, which the server does not get. */
    public RejectException(String reason, Throwable cause) {
        super(reason, cause);
    }

    @Override
    final Verdict verdict() {
        return new Verdict(Blame.REJECT, getMessage());
    }
}
