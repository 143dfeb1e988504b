package handfast;

import java.sql.SQLException;
import java.util.List;

/**
 * The server's lists of errors for the database of {@code within} (P151). An entry is a SQLSTATE or an error number,
 * optionally followed by a space and a part of the error's text.
 *
 * @param outage the errors that no message has caused
 * @param message the errors that count as an attempt
 */
record ErrorCodes(List<String> outage, List<String> message) {
    static final ErrorCodes NONE = new ErrorCodes(List.of(), List.of());

    static boolean isListed(List<String> entries, SQLException error) {
        List<String> codes = List.of(DatabaseBranch.state(error), Integer.toString(error.getErrorCode()));
        String text = PostgresBranch.routine(error) + " " + error.getMessage();
        return entries.stream().map(entry -> entry.split(" ", 2))
            .anyMatch(entry -> codes.contains(entry[0]) && (entry.length == 1 || text.contains(entry[1])));
    }

    /** The recipes cover joined databases, and the statements before {@code within}. */
    boolean isOutage(SQLException error) {
        return isListed(outage, error) || PostgresBranch.isOfSchema(error) || MysqlBranch.isOfSchema(error)
            || SqliteBranch.isOfSchema(error);
    }
}
