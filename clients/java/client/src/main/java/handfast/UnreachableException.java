package handfast;

/** The server could not be reached, or it has stepped down as the leader of its cluster. The request had no effect. */
public final class UnreachableException extends RequestException {
    private static final long serialVersionUID = 1;

    /** In ascending order of what it tells about a cluster. */
    enum Kind { DOWN, OTHER_CLUSTER, NO_LEADER }

    private final Kind kind;

    UnreachableException(String text, Throwable cause) {
        super(text, true, false, cause);
        kind = Kind.DOWN;
    }

    UnreachableException(Kind kind, String text) {
        super(text, true, false, null);
        this.kind = kind;
    }

    Kind kind() {
        return kind;
    }
}
