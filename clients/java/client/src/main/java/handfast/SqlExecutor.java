package handfast;

import java.sql.SQLException;

/**
 * Runs SQL in a database transaction that a framework or the application owns, such as {@code statement::execute} or
 * {@code jdbcTemplate::execute}.
 */
@FunctionalInterface
public interface SqlExecutor {
    /** Runs one statement, which has no parameters. It may be a query, whose result is ignored. */
    void execute(String sql) throws SQLException;
}
