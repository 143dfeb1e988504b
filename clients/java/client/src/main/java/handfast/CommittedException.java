package handfast;

/**
 * A rollback came too late: the database had committed, and so has the whole transaction. The work is done, and must
 * not be repeated.
 */
public final class CommittedException extends HandfastException {
    private static final long serialVersionUID = 1;

    CommittedException(String id) {
        super("transaction " + id + " has committed with its database; do not repeat the work", false, null);
    }
}
