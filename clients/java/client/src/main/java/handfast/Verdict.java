package handfast;

import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.stream.Stream;

/**
 * Whether a rollback counts against the received messages, and why (P22, P103).
 *
 * @param blame how it counts
 * @param reason the text that a dead letter shows. With {@link Blame#NONE} it is the error from which the client has
 *     inferred an outage, and empty for a rollback that the program has asked for
 * @param retryAfter the delay of a {@link RetryAfterException}, or null
 * @param facts the {@link DatabaseErrors} from which the server may decide on another blame (P170)
 */
record Verdict(Blame blame, String reason, Duration retryAfter, List<Encoder> facts) {
    static final Verdict NONE = new Verdict(Blame.NONE, "");
    static final String HIDDEN = "the text is hidden, because it may quote an encrypted message";

    Verdict {
        Objects.requireNonNull(blame, "blame");
        reason = reason == null ? "" : Location.shortened(reason);
    }

    Verdict(Blame blame, String reason) {
        this(blame, reason, null, List.of());
    }

    /** Adds facts. */
    Verdict with(List<Encoder> more) {
        return new Verdict(blame, reason, retryAfter, Stream.concat(facts.stream(), more.stream()).toList());
    }

    /** Counts nothing, unless the messages fail again and again while others succeed. */
    static Verdict outage(String error) {
        return new Verdict(Blame.NONE, error);
    }

    /**
     * Proposes a blame for the exception that has ended a transaction. With {@code hidesText}, a received message was
     * encrypted, so the exception's text must not reach the server (S24).
     */
    static Verdict of(Throwable error, boolean hidesText) {
        if (Thread.currentThread().isInterrupted()) {
            return NONE;
        }
        for (Throwable cause : causes(error)) {
            if (isOutage(cause)) {
                return outage(text(cause, hidesText));
            }
        }
        // The innermost error of the database is the one that the others have followed from.
        Throwable shown = DatabaseErrors.among(error).map(Throwable.class::cast).reduce(error, (outer, inner) -> inner);
        return new Verdict(Blame.UNKNOWN, text(shown, hidesText));
    }

    static String text(Throwable error, boolean hidesText) {
        return Location.add(hidesText ? withoutText(error) : error.toString(), error);
    }

    /** Returns the error's class and SQLSTATE. The errors of verifying and decrypting quote only headers. */
    static String withoutText(Throwable error) {
        if (error instanceof BadSignatureException || error instanceof BadEncryptionException) {
            return error.getMessage();
        }
        String state = error instanceof SQLException failure ? failure.getSQLState() : null;
        return error.getClass().getName() + (state == null ? "" : " " + state) + ": " + HIDDEN;
    }

    /** Returns the error and its causes, because a library may wrap the driver's exception. */
    static List<Throwable> causes(Throwable error) {
        List<Throwable> found = new ArrayList<>();
        for (Throwable cause = error; cause != null && !found.contains(cause); cause = cause.getCause()) {
            found.add(cause);
        }
        return found;
    }

    /** Returns whether the error tells of an outage of Handfast or a shutdown, which no message has caused. */
    static boolean isOutage(Throwable error) {
        if (error instanceof RefusedException refused) {
            return refused.isRetryable() || refused.mayHaveHappened();
        }
        return error instanceof RequestException || error instanceof UnknownOutcomeException
            || error instanceof JoinException join && !join.isMisuse() || error instanceof InterruptedException
            || error instanceof HandfastException own && own.isRetryable();
    }

    /**
     * Returns the verdict for a batch, in which most messages may be good. The first count in {@code abandoned} delays
     * no message, and makes the server hand out each one alone (Q30). The bad one then gets the full blame.
     */
    Verdict forBatch() {
        return blame == Blame.MESSAGE || blame == Blame.REJECT
            ? new Verdict(Blame.UNKNOWN, "its batch failed: " + reason).with(facts) : this;
    }

    /** Blames the messages for a failure whose cause is otherwise unknown. */
    Verdict forBadMessage() {
        return blame == Blame.UNKNOWN && retryAfter == null ? new Verdict(Blame.MESSAGE, reason).with(facts) : this;
    }

    boolean isOutage() {
        return blame == Blame.NONE && !reason.isEmpty();
    }

    Encoder encode() {
        int kind = switch (blame) {
            case NONE -> isOutage() ? Wire.BlameKind.OUTAGE : Wire.BlameKind.NONE;
            case MESSAGE -> Wire.BlameKind.MESSAGE;
            case REJECT -> Wire.BlameKind.REJECT;
            case UNKNOWN -> Wire.BlameKind.UNKNOWN;
        };
        Encoder encoded = new Encoder().number(Wire.Blame.KIND, kind).text(Wire.Blame.ERROR, reason)
            .messages(Wire.Blame.CAUSES, facts);
        return retryAfter == null ? encoded
            : encoded.explicitNumber(Wire.Blame.RETRY_AFTER_MS, Clock.millis("delay", retryAfter));
    }
}
