package handfast;

/** The peer is not a Handfast server, or runs an incompatible version. */
public final class UnreadableException extends RequestException {
    private static final long serialVersionUID = 1;

    UnreadableException(String text) {
        super(text, false, true, null);
    }
}
