package handfast;

/** A received message is not signed, its signer is not accepted, or it was changed or meant for another queue. */
public final class BadSignatureException extends HandfastException {
    private static final long serialVersionUID = 1;

    BadSignatureException(String cause) {
        super("bad signature: " + cause, false, null);
    }
}
