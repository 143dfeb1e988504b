package handfast;

/** What the server has made of the facts of a {@link Verdict} (P170). {@code answer} is null if it has not said. */
record Ruling(Fields answer) {
    static final Ruling UNKNOWN = new Ruling(null);

    /** Reads the response to a request with a blame, which may be null. */
    static Ruling of(Fields answer) {
        boolean hasBlame = answer != null && answer.is(Wire.Reply.OUTCOME) && answer.has(Wire.TransactionOutcome.BLAME);
        return hasBlame ? new Ruling(answer) : UNKNOWN;
    }

    /** Asks without a rollback. */
    static Ruling ask(Session session, Verdict verdict) {
        try {
            return verdict.facts().isEmpty() ? UNKNOWN : of(session.ask(
                Ask.CLASSIFY, new Encoder().message(Wire.Classify.BLAME, verdict.encode()), Session.PATIENCE));
        } catch (RequestException error) {
            return UNKNOWN;
        }
    }

    boolean isRetryable() {
        return answer == null || answer.flag(Wire.TransactionOutcome.RETRYABLE);
    }

    /** Adds the server's advice to the text of a failure. */
    String explain(String failure) {
        String advice = answer == null ? "" : answer.text(Wire.TransactionOutcome.ADVICE);
        return advice.isEmpty() ? failure : failure + "; " + advice;
    }

    /** Returns how a consumer goes on after this verdict. */
    Backoff.Ending ending(Verdict verdict) {
        if (answer != null && answer.flag(Wire.TransactionOutcome.DELAYED)) {
            return Backoff.Ending.DELAYED;
        }
        boolean isOutage = answer == null ? verdict.isOutage() : !answer.flag(Wire.TransactionOutcome.CONFLICT)
            && answer.message(Wire.TransactionOutcome.BLAME).number(Wire.Blame.KIND) == Wire.BlameKind.OUTAGE;
        return isOutage ? Backoff.Ending.OUTAGE : Backoff.Ending.DONE;
    }
}
