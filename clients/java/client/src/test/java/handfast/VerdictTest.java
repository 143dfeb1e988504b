package handfast;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.sql.SQLException;
import java.time.Duration;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** The blame and the text for exceptions that the conformance suite cannot cause. */
class VerdictTest {
    @ParameterizedTest
    @CsvSource({"9002, NONE", "2628, MESSAGE", "50000, UNKNOWN"})
    void theDialectClassesAWrappedError(int number, Blame blame) {
        ErrorCodes codes = new ErrorCodes(List.of("9002"), List.of("2628"));
        Throwable error = new IllegalStateException(new SQLException("refused", "S0002", number));
        assertEquals(blame, Verdict.of(error, codes, List.of(), 0, false).blame());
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
        String reason = Verdict.of(error, null, List.of(), 0, false).reason();
        assertTrue(reason.lines().findFirst().orElseThrow().endsWith("€ (at Shop.java:12)"), reason);
    }
}
