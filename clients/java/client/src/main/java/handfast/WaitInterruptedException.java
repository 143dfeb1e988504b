package handfast;

/** The thread was interrupted while it waited. No message was received, and the interrupt flag is still set. */
public final class WaitInterruptedException extends HandfastException {
    private static final long serialVersionUID = 1;

    WaitInterruptedException() {
        super("the thread was interrupted while it waited", true, null);
    }

    /** For a call that has had an effect before its wait. */
    WaitInterruptedException(String effect) {
        super("the thread was interrupted while it waited; " + effect, false, null);
    }
}
