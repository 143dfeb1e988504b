package handfast;

/** A received message cannot be decrypted with the given keys, or a queue has no recipient. */
public final class BadEncryptionException extends HandfastException {
    private static final long serialVersionUID = 1;

    BadEncryptionException(String cause) {
        super(cause, false, null);
    }
}
