package handfast;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.sql.SQLException;
import java.sql.SQLTimeoutException;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** The blame and the text for exceptions that the conformance suite cannot cause. */
class VerdictTest {
    private static class OptimisticLockException extends RuntimeException {
        private static final long serialVersionUID = 1;

        OptimisticLockException(Throwable cause) {
            super(cause);
        }
    }

    @ParameterizedTest
    @CsvSource({"Duplicate entry for key PRIMARY, 1062, mysql", "ORA-01400: cannot insert NULL, 1400, ''",
        "Connection is not available, 0, ''"})
    void anErrorOfJavaSqlNamesItsDatabaseByItsFields(String text, int number, String database) {
        assertEquals(database, DatabaseErrors.databaseOf(new SQLException(text, "23000", number)));
    }

    @Test
    void aFailedOptimisticLockIsAConflict() {
        Throwable error = new IllegalStateException(new OptimisticLockException(null) { });
        assertEquals(List.of((long) Wire.DatabaseErrorCondition.CONFLICT), conditions(error));
    }

    @Test
    void aLockWaitThatHibernateCallsOptimisticIsNoConflict() {
        Throwable error = new OptimisticLockException(new SQLTimeoutException("lock timeout"));
        assertEquals(List.of((long) Wire.DatabaseErrorCondition.TIMEOUT), conditions(error));
    }

    @Test
    void theReasonIsTheInnermostErrorOfTheDatabase() {
        Throwable error = new IllegalStateException(new SQLException("aborted", new SQLException("duplicate key")));
        assertTrue(Verdict.of(error, false).reason().contains("duplicate key"));
    }

    @Test
    void onlyTheTextOfAProbeIsKeptForAnEncryptedMessage() {
        String copy = "this is a copy of the database that the Handfast server uses, in transaction 7";
        Fields fact = facts(new SQLException("secret '" + copy + "'")).getFirst();
        assertEquals(copy, fact.text(Wire.DatabaseError.MESSAGE));
    }

    private static List<Fields> facts(Throwable error) {
        return new DatabaseErrors(List.of(), true).of(error, Wire.DatabaseErrorStep.CLOSE).stream()
            .map(Encoder::delimited).map(bytes -> new Fields(Arrays.copyOfRange(bytes.array(), 1, bytes.limit())))
            .toList();
    }

    private static List<Long> conditions(Throwable error) {
        return facts(error).stream().map(cause -> cause.number(Wire.DatabaseError.CONDITION)).toList();
    }

    @ParameterizedTest
    @CsvSource({"PT-0.001S", "P365DT0.001S"})
    void aRetryDelayOutOfRangeIsRefused(Duration delay) {
        assertThrows(IllegalArgumentException.class, () -> new RetryAfterException(delay));
    }

    @Test
    void aLongFirstLineEndsWithTheApplicationsInnermostFrame() {
        Throwable error = new IllegalStateException("€".repeat(1_000) + "\ndetails");
        error.setStackTrace(new StackTraceElement[] {
            new StackTraceElement("org.hibernate.Session", "flush", "Session.java", 5),
            new StackTraceElement("com.example.Shop", "book", "Shop.java", 12),
            new StackTraceElement("com.example.Main", "main", "Main.java", 3)});
        String reason = Verdict.of(error, false).reason();
        assertTrue(reason.lines().findFirst().orElseThrow().endsWith("€ (at Shop.java:12)"), reason);
    }
}
