package handfast;

/** The thread was interrupted while it waited. The call had no effect, and the thread's interrupt flag is still set. */
public final class WaitInterruptedException extends HandfastException {
    private static final long serialVersionUID = 1;

    WaitInterruptedException() {
        super("the thread was interrupted while it waited", true, null);
    }
}
