package handfast;

/**
 * The transaction may commit or roll back: the response to its commit was lost, or the database's transaction around
 * {@link Transaction#within} is still open. Do not assume either outcome.
 */
public final class UnknownOutcomeException extends NotCommittedException {
    private static final long serialVersionUID = 1;

    private final transient Server server;
    private transient Received received;

    UnknownOutcomeException(String id, Server server, String reason) {
        super("the outcome of " + id + " is not known yet" + (reason.isEmpty() ? "" : ": " + reason)
            + "; ask again, or run: handfast transaction show " + id, id, false, null);
        this.server = server;
    }

    /** Asks the coordinator for the outcome, and waits up to five seconds for a decision. */
    public Outcome askAgain() {
        if (server == null) {
            throw new IllegalStateException("this copy of the exception has no server; call outcome() on a client");
        }
        return Outcome.ask(server, transactionId(), Outcome.WAIT_MS);
    }

    /** Returns the message of a receive outside of a transaction, or null. It is consumed if that has committed. */
    public Received received() {
        return received;
    }

    UnknownOutcomeException with(Received message) {
        received = message;
        return this;
    }
}
