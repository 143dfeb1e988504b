package handfast;

/**
 * How a transaction has ended.
 *
 * @param state the outcome
 * @param reason the reason for a rollback or a heuristic outcome, or an empty string
 */
public record Outcome(State state, String reason) {
    static final Outcome COMMITTED = new Outcome(State.COMMITTED, "");
    static final Outcome UNDECIDED = new Outcome(State.UNDECIDED, "");
    /** How long the server waits for a decision before it answers. */
    static final long WAIT_MS = 5_000;

    /** The kinds of outcomes. */
    public enum State {
        /** The transaction has not ended yet. Ask again. */
        UNDECIDED,
        COMMITTED,
        ROLLED_BACK,
        /** A resource has ended its branch otherwise than the coordinator decided. */
        HEURISTIC,
        /** The transaction ended too long ago for its outcome to be retained. */
        FORGOTTEN
    }

    static Outcome ask(Server server, String id, long waitMs) {
        return of(request(server, id, waitMs));
    }

    /** Returns the {@code TransactionOutcome}. */
    static Fields request(Server server, String id, long waitMs) {
        Encoder request = new Encoder().text(Wire.AskOutcome.GTRID, id)
            .number(Wire.AskOutcome.WAIT_MS, Math.max(0, Math.min(WAIT_MS, waitMs)));
        return server.ask(Ask.ASK_OUTCOME, request, 2 * WAIT_MS);
    }

    static Outcome of(Fields answer) {
        return switch ((int) answer.number(Wire.TransactionOutcome.KIND)) {
            case Wire.TransactionOutcomeKind.COMMITTED -> COMMITTED;
            case Wire.TransactionOutcomeKind.ROLLED_BACK ->
                new Outcome(State.ROLLED_BACK, answer.text(Wire.TransactionOutcome.REASON));
            case Wire.TransactionOutcomeKind.HEURISTIC -> new Outcome(State.HEURISTIC, heuristic(answer));
            case Wire.TransactionOutcomeKind.FORGOTTEN -> new Outcome(State.FORGOTTEN, "");
            default -> new Outcome(State.UNDECIDED, answer.text(Wire.TransactionOutcome.REASON));
        };
    }

    private static String heuristic(Fields answer) {
        return switch ((int) answer.number(Wire.TransactionOutcome.HEURISTIC)) {
            case Wire.Heuristic.COMMIT -> "heuristic commit";
            case Wire.Heuristic.ROLLBACK -> "heuristic rollback";
            case Wire.Heuristic.MIXED -> "heuristic mixed";
            default -> "heuristic hazard";
        };
    }
}
