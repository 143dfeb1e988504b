package handfast;

/**
 * An exception with which a handler chooses what becomes of the messages that its transaction has received. It takes
 * effect when it leaves a listener, {@link Handfast#transaction} or {@link Transaction#within}, or is passed to
 * {@link Transaction#rollback(Throwable)}, also as the cause of another exception. {@link Transaction#close} alone
 * cannot see it.
 */
public abstract class RequestedRollbackException extends RuntimeException {
    private static final long serialVersionUID = 1;

    RequestedRollbackException(String text, Throwable cause) {
        super(text, cause);
    }

    /** Returns the outermost exception of this class among an error and its causes, or null. */
    public static RequestedRollbackException find(Throwable error) {
        return Verdict.causes(error).stream().filter(RequestedRollbackException.class::isInstance)
            .map(RequestedRollbackException.class::cast).findFirst().orElse(null);
    }

    abstract Verdict verdict();
}
