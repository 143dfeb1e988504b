package handfast;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.nio.ByteBuffer;
import java.nio.CharBuffer;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Objects;

/**
 * Whether a rollback counts against the received messages, and why (P22, P103).
 *
 * @param blame how it counts
 * @param reason the text that a dead letter shows
 */
record Verdict(Blame blame, String reason) {
    static final Verdict NONE = new Verdict(Blame.NONE, "");
    static final String HIDDEN = "the text is hidden, because it may quote an encrypted message";

    private static final int REASON_BYTES_MAX = 2 << 10;

    Verdict {
        Objects.requireNonNull(blame, "blame");
        reason = reason == null || blame == Blame.NONE ? "" : shortened(reason);
    }

    static String shortened(String reason) {
        CharBuffer text = CharBuffer.wrap(new String(reason.getBytes(UTF_8), UTF_8));
        UTF_8.newEncoder().encode(text, ByteBuffer.allocate(REASON_BYTES_MAX), true);
        return text.flip().toString();
    }

    /**
     * Judges the exception that has ended a transaction, or null if none is known. With {@code hidesText}, a received
     * message was encrypted, so the exception's text must not reach the server (S24).
     */
    static Verdict of(Throwable error, Collection<DatabaseBranch> databases, long receivedBytes, boolean hidesText) {
        List<Throwable> causes = causes(error);
        for (Throwable cause : causes) {
            if (cause instanceof SQLException failure
                    && databases.stream().anyMatch(each -> !each.isLost() && each.blames(failure))) {
                return new Verdict(Blame.MESSAGE, hidesText ? withoutText(cause) : cause.getMessage());
            }
        }
        List<DatabaseBranch> lost = databases.stream().filter(DatabaseBranch::isLost).toList();
        boolean down = !lost.isEmpty() || causes.stream().anyMatch(Verdict::isOutage);
        // MariaDB drops the connection at a statement that is too large. Escaping can double the size of a value.
        boolean tooLarge = lost.stream().anyMatch(each -> 2 * receivedBytes > each.statementBytesMax());
        if (Thread.currentThread().isInterrupted()
                || down && !tooLarge && causes.stream().noneMatch(Verdict::isSessionLimit)) {
            return NONE;
        }
        if (error != null) {
            return new Verdict(Blame.UNKNOWN, hidesText ? withoutText(error) : error.toString());
        }
        // The application may have failed to connect. Without a reason, nothing counts while a database is down.
        return new Verdict(Blame.UNKNOWN, databases.isEmpty() ? "" : "the transaction was closed without a commit");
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

    /** Returns whether the error tells of an outage or a shutdown, which no message has caused. */
    static boolean isOutage(Throwable error) {
        if (error instanceof RefusedException refused) {
            return refused.isRetryable() || refused.mayHaveHappened();
        }
        if (error instanceof SQLException failure) {
            return DatabaseBranch.isDisconnect(failure) || PostgresBranch.isOutage(failure)
                || MysqlBranch.isOutage(failure) || SqliteBranch.isOutage(failure);
        }
        return error instanceof RequestException || error instanceof UnknownOutcomeException
            || error instanceof JoinException || error instanceof InterruptedException
            || error instanceof HandfastException own && own.isRetryable();
    }

    private static boolean isSessionLimit(Throwable error) {
        return error instanceof SQLException failure
            && (PostgresBranch.isSessionLimit(failure) || MysqlBranch.isSessionLimit(failure));
    }

    /**
     * Returns the verdict for a batch, in which most messages may be good. The first count in {@code abandoned} delays
     * no message, and makes the server hand out each one alone (Q30). The bad one then gets the full blame.
     */
    Verdict forBatch() {
        return blame == Blame.MESSAGE || blame == Blame.REJECT
            ? new Verdict(Blame.UNKNOWN, "its batch failed: " + reason) : this;
    }

    Encoder encode() {
        int kind = switch (blame) {
            case NONE -> Wire.BlameKind.NONE;
            case MESSAGE -> Wire.BlameKind.MESSAGE;
            case REJECT -> Wire.BlameKind.REJECT;
            case UNKNOWN -> Wire.BlameKind.UNKNOWN;
        };
        return new Encoder().number(Wire.Blame.KIND, kind).text(Wire.Blame.ERROR, reason);
    }
}
