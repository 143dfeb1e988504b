package handfast;

import java.sql.SQLException;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.BiFunction;

/**
 * Writes the rows through which a rollback to a savepoint undoes the sends of one transaction (P250). The server leaves
 * out a message whose row is missing at a database, so each database gets all numbers from its first to its last.
 */
final class SendRows {
    /** A database that takes part in the transaction. */
    interface Database {
        Enlisted enlisted();

        /** Returns whether a savepoint may enclose a send of this thread, and a row would get into that savepoint. */
        boolean takesRow();

        void writeRow(int row) throws SQLException;
    }

    private record Range(int first, int last) { }

    private final Map<Database, Range> written = new LinkedHashMap<>();
    private int count;

    /** Returns the number of the new row, or 0 for none. {@code failed} gives the exception for a database's error. */
    int write(List<Database> databases, BiFunction<Database, Exception, RuntimeException> failed) {
        List<Database> takers = databases.stream().filter(Database::takesRow).toList();
        if (takers.isEmpty() || !takers.containsAll(written.keySet())) {
            return 0;
        }
        count++;
        for (Database each : takers) {
            try {
                CopyWatch.writeRow(each, count);
            } catch (Exception error) {
                throw failed.apply(each, error);
            }
            written.merge(each, new Range(count, count), (earlier, _) -> new Range(earlier.first, count));
        }
        return count;
    }

    List<Encoder> encode() {
        return written.entrySet().stream().map(each -> new Encoder()
            .text(Wire.SendRows.RESOURCE, each.getKey().enlisted().name())
            .number(Wire.SendRows.FIRST, each.getValue().first).number(Wire.SendRows.LAST, each.getValue().last))
            .toList();
    }
}
