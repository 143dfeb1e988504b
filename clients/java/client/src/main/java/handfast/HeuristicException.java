package handfast;

/** A resource has ended its branch otherwise than the coordinator decided. An operator must investigate. */
public final class HeuristicException extends NotCommittedException {
    private static final long serialVersionUID = 1;

    HeuristicException(String id, String reason) {
        super("transaction " + id + " ended otherwise than decided: " + reason
            + "; look at it with: handfast transaction show " + id, id, false, null);
    }
}
