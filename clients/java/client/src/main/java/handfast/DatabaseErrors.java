package handfast;

import java.io.IOException;
import java.sql.SQLException;
import java.sql.SQLNonTransientConnectionException;
import java.sql.SQLRecoverableException;
import java.sql.SQLTimeoutException;
import java.sql.SQLTransientConnectionException;
import java.util.List;
import java.util.Objects;
import java.util.regex.MatchResult;
import java.util.regex.Pattern;
import java.util.stream.Stream;

/**
 * Describes the errors of databases to the server, which decides the blame from them (P170).
 *
 * @param resources the databases from which an error may come
 * @param hidesText a received message was encrypted, so no error's text may reach the server (S24)
 */
record DatabaseErrors(List<Enlisted> resources, boolean hidesText) {
    static final String POSTGRES = "postgres";
    static final String MYSQL = "mysql";
    static final String SQLITE = "sqlite";

    private static final int MESSAGE_BYTES_MAX = 1_000;
    /** SQLite's code for a violated constraint. */
    private static final int CONSTRAINT = 19;
    private static final Pattern MYSQL_TYPE = Pattern.compile("(java\\.sql|com\\.mysql|org\\.mariadb)\\.");
    private static final Pattern ORACLE_CODE = Pattern.compile("\\bORA-\\d{5}:");
    /** The texts with which a check of the script and a probe fail. */
    private static final Pattern CHECK = Pattern.compile(
        "handfast_[a-z_]+|this is a copy of the database that the Handfast server uses, in transaction \\d+");

    /** Describes an error and its causes. {@code step} is a {@code Wire.DatabaseErrorStep}. */
    List<Encoder> of(Throwable error, int step) {
        List<Encoder> facts = among(error).map(each -> describe(each, step)).toList();
        // Hibernate also wraps the error of a deadlock or a lock wait in an OptimisticLockException.
        return facts.isEmpty() && Verdict.causes(error).stream().anyMatch(DatabaseErrors::isConflict)
            ? List.of(new Encoder().number(Wire.DatabaseError.CONDITION, Wire.DatabaseErrorCondition.CONFLICT)) : facts;
    }

    /** Returns the verdict that leaves the failure of a step to the server. */
    Verdict verdict(String failure, Throwable error, int step) {
        return new Verdict(Blame.UNKNOWN, failure + ": " + (hidesText ? Verdict.HIDDEN : error.getMessage()))
            .with(of(error, step));
    }

    static Stream<SQLException> among(Throwable error) {
        return Verdict.causes(error).stream().filter(SQLException.class::isInstance).map(SQLException.class::cast);
    }

    /** Returns whether the SQLSTATE of the error or of a cause begins with this text. */
    static boolean hasState(Throwable error, String prefix) {
        return among(error).anyMatch(each -> state(each).startsWith(prefix));
    }

    /** SQLite's driver gives no SQLSTATE. */
    static boolean violatesConstraint(Throwable error) {
        return hasState(error, "23")
            || among(error).anyMatch(each -> databaseOf(each).equals(SQLITE) && each.getErrorCode() == CONSTRAINT);
    }

    /** Returns whether a connection broke in use, as opposed to one that the application had closed. */
    static boolean isNetworkFailure(Throwable error) {
        return among(error).anyMatch(each -> each.getCause() instanceof IOException) || hasState(error, "57P");
    }

    /**
     * Names the database of an error's driver, or returns an empty string. The drivers of MariaDB and MySQL throw the
     * classes of {@code java.sql}. So does Oracle's, whose text has the error's code.
     */
    static String databaseOf(SQLException error) {
        String type = error.getClass().getName();
        boolean isMysql = error.getErrorCode() > 0 && MYSQL_TYPE.matcher(type).lookingAt()
            && !ORACLE_CODE.matcher(String.valueOf(error.getMessage())).find();
        return type.startsWith("org.postgresql.") ? POSTGRES : type.startsWith("org.sqlite.") ? SQLITE
            : isMysql ? MYSQL : "";
    }

    /** Returns whether an optimistic lock has failed. The client depends on none of the libraries with these types. */
    private static boolean isConflict(Throwable error) {
        return Stream.<Class<?>>iterate(error.getClass(), Objects::nonNull, Class::getSuperclass)
            .anyMatch(type -> type.getSimpleName().matches(".*Optimistic(Entity)?Lock.*|StaleStateException"));
    }

    private Encoder describe(SQLException error, int step) {
        // Any driver can lead to a database that is registered over ODBC, whose dialect then has the codes.
        boolean isOdbc = resources.stream().anyMatch(each -> each.kind().startsWith("odbc-"));
        String database = isOdbc && databaseOf(error).equals(MYSQL) ? "" : databaseOf(error);
        String resource = resources.stream()
            .filter(each -> each.kind().startsWith(database + "-") || each.kind().startsWith("odbc-"))
            .map(Enlisted::name).findFirst().orElse("");
        boolean withholds = hidesText && step != Wire.DatabaseErrorStep.OPEN;
        String message = withholds
            ? CHECK.matcher(message(error)).results().map(MatchResult::group).findFirst().orElse("") : message(error);
        return new Encoder().text(Wire.DatabaseError.DATABASE, database).text(Wire.DatabaseError.RESOURCE, resource)
            .number(Wire.DatabaseError.CONDITION,
                database.isEmpty() ? condition(error) : Wire.DatabaseErrorCondition.ANSWERED)
            .text(Wire.DatabaseError.SQLSTATE, state(error))
            .text(Wire.DatabaseError.NUMBER, error.getErrorCode() == 0 ? "" : Integer.toString(error.getErrorCode()))
            .text(Wire.DatabaseError.ROUTINE, field(error, "getRoutine"))
            .text(Wire.DatabaseError.MESSAGE, Location.cut(message, MESSAGE_BYTES_MAX))
            .number(Wire.DatabaseError.STEP, step).flag(Wire.DatabaseError.WITHHELD, withholds);
    }

    private static int condition(SQLException error) {
        boolean isDisconnect = error instanceof SQLTransientConnectionException
            || error instanceof SQLNonTransientConnectionException || error instanceof SQLRecoverableException
            || state(error).startsWith("08");
        return error instanceof SQLTimeoutException ? Wire.DatabaseErrorCondition.TIMEOUT
            : isDisconnect ? Wire.DatabaseErrorCondition.CONNECTION : Wire.DatabaseErrorCondition.ANSWERED;
    }

    private static String state(SQLException error) {
        return Objects.requireNonNullElse(error.getSQLState(), "");
    }

    private static String message(SQLException error) {
        String primary = field(error, "getMessage");
        return primary.isEmpty() ? Objects.toString(error.getMessage(), "") : primary;
    }

    /** Returns a field of PostgreSQL's error response, or an empty string. */
    private static String field(SQLException error, String getter) {
        try {
            Object details = error.getClass().getMethod("getServerErrorMessage").invoke(error);
            Object value = details == null ? null : details.getClass().getMethod(getter).invoke(details);
            return value == null ? "" : value.toString();
        } catch (ReflectiveOperationException otherClass) {
            return "";
        }
    }
}
