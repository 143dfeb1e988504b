package handfast;

import java.util.Set;

/** The server has refused a request or the key, or the client does not trust the server. */
public final class RefusedException extends RequestException {
    public static final int INVALID = Wire.RefusalCode.INVALID;
    public static final int QUEUE_NOT_FOUND = Wire.RefusalCode.QUEUE_NOT_FOUND;
    public static final int QUEUE_EXISTS = Wire.RefusalCode.QUEUE_EXISTS;
    /** The queue has an exclusive reader. */
    public static final int SHARING_VIOLATION = Wire.RefusalCode.SHARING_VIOLATION;
    public static final int TRANSACTION_NOT_ACTIVE = Wire.RefusalCode.TRANSACTION_NOT_ACTIVE;
    public static final int ROLLED_BACK = Wire.RefusalCode.ROLLED_BACK;
    public static final int DUPLICATE_XID = Wire.RefusalCode.DUPLICATE_XID;
    /** The server is at one of its limits. */
    public static final int TOO_MUCH = Wire.RefusalCode.TOO_MUCH;
    public static final int NO_SPACE = Wire.RefusalCode.NO_SPACE;
    public static final int IN_DOUBT = Wire.RefusalCode.IN_DOUBT;
    public static final int PRODUCER_FENCED = Wire.RefusalCode.PRODUCER_FENCED;
    public static final int NOT_FOUND = Wire.RefusalCode.NOT_FOUND;
    /** A registered resource is not available. */
    public static final int RESOURCE = Wire.RefusalCode.RESOURCE;
    public static final int COMMIT_UNDER_WAY = Wire.RefusalCode.COMMIT_UNDER_WAY;
    /** The server does not know whether the request has taken effect. */
    public static final int UNKNOWN = Wire.RefusalCode.UNKNOWN;
    public static final int NOT_LEADER = Wire.RefusalCode.NOT_LEADER;
    public static final int STOPPING = Wire.RefusalCode.STOPPING;
    public static final int QUEUE_FULL = Wire.RefusalCode.QUEUE_FULL;
    public static final int TOO_LARGE = Wire.RefusalCode.TOO_LARGE;
    /** The queue refuses messages until an operator opens it. */
    public static final int CLOSED = Wire.RefusalCode.CLOSED;
    /** The ID of an idempotent send was used for other messages. */
    public static final int ID_USED = Wire.RefusalCode.ID_USED;
    /** The server is in no directory. */
    public static final int NO_DIRECTORY = Wire.RefusalCode.NO_DIRECTORY;
    public static final int ACCESS_DENIED = Wire.RefusalCode.ACCESS_DENIED;
    /** The queue takes only messages with a valid signature of their sender. */
    public static final int BAD_SIGNATURE = Wire.RefusalCode.BAD_SIGNATURE;
    /** The queue takes only encrypted messages. */
    public static final int BAD_ENCRYPTION = Wire.RefusalCode.BAD_ENCRYPTION;
    /** An operator has committed the prepared XA branch. */
    public static final int HEURISTIC_COMMIT = Wire.RefusalCode.HEURISTIC_COMMIT;
    /** An operator has rolled back the prepared XA branch. */
    public static final int HEURISTIC_ROLLBACK = Wire.RefusalCode.HEURISTIC_ROLLBACK;
    /** The token is used, forged, late or of another server. */
    public static final int TOKEN_INVALID = Wire.RefusalCode.TOKEN_INVALID;
    /** The selector is malformed, or its queue has strict order. */
    public static final int SELECTOR_INVALID = Wire.RefusalCode.SELECTOR_INVALID;
    /** The server does not serve this request, as a standalone coordinator has no queues. */
    public static final int NOT_HERE = Wire.RefusalCode.NOT_HERE;

    private static final long serialVersionUID = 1;
    private static final Set<Integer> RETRYABLE = Set.of(SHARING_VIOLATION, TRANSACTION_NOT_ACTIVE, ROLLED_BACK,
        TOO_MUCH, NO_SPACE, IN_DOUBT, RESOURCE, UNKNOWN, NOT_LEADER, STOPPING, QUEUE_FULL, CLOSED);

    private final int code;

    RefusedException(int code, String text) {
        super(text, RETRYABLE.contains(code), code == UNKNOWN || code == STOPPING, null);
        this.code = code;
    }

    /** Returns the number of {@code Refusal.Code} in {@code handfast.proto}. The usual ones are constants here. */
    public int code() {
        return code;
    }

    static boolean has(Throwable error, int code) {
        return error instanceof RefusedException refused && refused.code == code;
    }
}
