package handfast;

import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.Arrays;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Set;

/**
 * A MariaDB or MySQL branch, with the driver of either. Its end checks that the open transaction is the one that was
 * begun (P48), and that the server flushes each commit (P49).
 *
 * <p>The recipe's read-only session is not used: MySQL's driver refuses to write in it, and a pool would not undo it.
 */
final class MysqlBranch extends DatabaseBranch {
    private static final Recipe RECIPE = new Recipe("mysql");
    private static final String IS_BEGUN = RECIPE.text("transaction.is_begun");
    private static final String DECIDE = RECIPE.text("transaction.decide");
    /** Counts rollbacks, commits, and the usual statements that commit implicitly. */
    private static final String COUNTERS = "SHOW SESSION STATUS WHERE Variable_name IN ("
        + "'Handler_rollback', 'Com_rollback', 'Com_commit', 'Com_begin', 'Com_lock_tables', 'Com_truncate', "
        + "'Com_create_table', 'Com_alter_table', 'Com_rename_table', 'Com_drop_table', 'Com_create_index', "
        + "'Com_drop_index', 'Com_analyze', 'Com_optimize')";
    private static final List<String> OUTAGES = RECIPE.blame("connection", "world");
    private static final List<String> NOT_THE_MESSAGES = RECIPE.blame("cut", "connection", "world");

    /** Refusals of a login that the recipe lists otherwise or not at all. */
    private static final Set<Integer> LOGIN = Set.of(1044, 1049, 1130, 1698, 1862, 3118, 4151);
    /** The database has ended the session, because the program was too slow or a statement was too large. */
    private static final Set<Integer> SESSION_LIMITS = Set.of(1153, 4031);
    private static final int DENIED = 1142;
    private static final int NO_TABLE = 1146;
    private static final int NO_SUCH_XID = 1397;
    private static final int IN_TRANSACTION = 1568;
    /** The database closes a session that is idle for the transaction's timeout and so many seconds more. */
    private static final int WAIT_LONGER = 30;

    /** The statement that restores the session's settings. */
    private String restore;
    private long packetBytes = Long.MAX_VALUE;
    /** The session's counters after the begin. They tell how a transaction has ended whose savepoint is gone. */
    private Map<String, String> counters;

    MysqlBranch(Enlisted enlisted, Connection connection) {
        super(enlisted, connection);
    }

    @Override
    boolean suits(String product) {
        return "MySQL".equals(product) || "MariaDB".equals(product);
    }

    /** MySQL has no variable for this, but refuses the statement inside a transaction. */
    @Override
    boolean isInTransaction() throws SQLException {
        if (physical().isReadOnly()) {
            throw refuse("is read-only");
        }
        try {
            execute("SET TRANSACTION READ WRITE");
            return false;
        } catch (SQLException error) {
            if (error.getErrorCode() == IN_TRANSACTION) {
                return true;
            }
            throw error;
        }
    }

    @Override
    void begin() throws SQLException {
        // The check must not open a transaction, which XA START would refuse.
        if (!connection.getAutoCommit()) {
            connection.setAutoCommit(true);
        }
        check();
        connection.setAutoCommit(false);
        String begin = isLast() ? RECIPE.text("transaction.begin") : xa("begin");
        String seconds = Long.toString(enlisted.leftMs() / 1_000 + WAIT_LONGER);
        for (String statement : begin.replace("{seconds}", seconds).split("; ")) {
            execute(statement);
        }
        counters = isLast() ? readCounters() : null;
    }

    /** Checks that the database is the registered one (P3), writable and durable. */
    private void check() throws SQLException {
        List<String> found;
        try {
            found = row("SELECT (SELECT resource_id FROM " + enlisted.table(RESOURCE_TABLE) + "), "
                + RECIPE.text("condition.takes_writes") + ", " + RECIPE.text("condition.is_flushed") + ", "
                + (isLast() ? "1" : RECIPE.text("xa.is_detached")) + ", @@max_allowed_packet, @@SESSION.wait_timeout");
        } catch (SQLException error) {
            if (error.getErrorCode() == NO_TABLE) {
                enlisted.checkId(null);
            }
            throw error;
        }
        enlisted.checkId(found.get(0));
        List<String> problems = List.of("only reads; connect to its primary",
            "can lose commits when the power fails; set innodb_flush_log_at_trx_commit = 1 and sync_binlog = 1",
            "needs xa_detach_on_prepare = ON");
        for (int index = 0; index < problems.size(); index++) {
            if (!"1".equals(found.get(index + 1))) {
                throw new JoinException(name() + " " + problems.get(index));
            }
        }
        packetBytes = Long.parseLong(found.get(4));
        restore = "SET SESSION wait_timeout = " + Long.parseLong(found.get(5));
    }

    private Map<String, String> readCounters() throws SQLException {
        Map<String, String> found = new HashMap<>();
        try (Statement statement = connection.createStatement(); ResultSet rows = statement.executeQuery(COUNTERS)) {
            while (rows.next()) {
                found.put(rows.getString(1), rows.getString(2));
            }
        }
        return found;
    }

    private String xa(String entry) {
        return RECIPE.text("xa." + entry).replace("{xid}", RECIPE.text("xa.xid"))
            .replace("{gtrid}", HexFormat.of().formatHex(enlisted.gtridBytes()))
            .replace("{bqual}", HexFormat.of().formatHex(enlisted.xid().bytes(Wire.Xid.BQUAL)));
    }

    private String onMarker(String entry) {
        return RECIPE.text("transaction." + entry).replace("{gtrid}", HexFormat.of().formatHex(enlisted.gtridBytes()))
            .replace("{outcome}", enlisted.table(OUTCOME_TABLE));
    }

    @Override
    void mark() throws Failure, SQLException {
        try {
            execute(IS_BEGUN);
        } catch (SQLException error) {
            if (isDisconnect(error) || isOutage(error)) {
                throw new Failure(error, isSessionLimit(error) ? Blame.UNKNOWN : Blame.NONE);
            }
            // Unless the counters tell that the program has ended it, the program has caught a deadlock.
            throw new Failure("its transaction has ended already (" + error.getMessage()
                + "); do the work again after a deadlock", error, Blame.UNKNOWN, true);
        }
        proved = true;
        execute(DECIDE);
        execute(onMarker("mark"));
        if (!isLast()) {
            execute(xa("end"));
            execute(xa("prepare"));
        }
    }

    @Override
    void decide() throws Failure, SQLException {
        try {
            execute(RECIPE.text("transaction.commit"));
        } catch (SQLException error) {
            if (is(error, RECIPE.list("answer.rolled_back"))) {
                throw new Failure(error, Blame.NONE);
            }
            throw error;
        }
        checkMarker();
    }

    /** COMMIT also succeeds if other code has rolled back since the marker row (P6). */
    private void checkMarker() throws SQLException {
        // The query must not leave a transaction open.
        connection.setAutoCommit(true);
        try {
            if (!row(onMarker("read_outcome")).contains("committed")) {
                throw endedByOtherCode();
            }
        } catch (SQLException error) {
            // The user may only insert marker rows.
            if (error.getErrorCode() != DENIED) {
                throw error;
            }
        }
    }

    @Override
    void rollBack() throws SQLException {
        if (isLast()) {
            if (!proved) {
                findEnd();
            }
            execute(RECIPE.text("transaction.roll_back"));
            return;
        }
        try {
            execute(xa("end"));
        } catch (SQLException ignored) {
            // The branch has not begun, has ended, or can only be rolled back.
        }
        try {
            execute(xa("roll_back"));
        } catch (SQLException error) {
            if (error.getErrorCode() != NO_SUCH_XID) {
                throw error;
            }
        }
    }

    private void findEnd() throws SQLException {
        try {
            execute(IS_BEGUN);
        } catch (SQLException error) {
            if (!is(error, RECIPE.list("answer.ended"))) {
                throw error;
            }
            Map<String, String> changed = readCounters();
            changed.entrySet().removeAll(counters.entrySet());
            // Any failed statement counts in Handler_rollback, and a rare implicit commit changes no counter.
            if (changed.isEmpty() || !Set.of("Com_rollback", "Handler_rollback").containsAll(changed.keySet())) {
                foundEnd = End.COMMITTED;
            } else if (changed.containsKey("Com_rollback")) {
                foundEnd = End.ROLLED_BACK;
            }
        }
    }

    @Override
    void restore(boolean wasAutoCommit) throws SQLException {
        if (restore != null) {
            execute(restore);
        }
        super.restore(wasAutoCommit);
    }

    @Override
    long statementBytesMax() {
        return packetBytes;
    }

    @Override
    boolean blames(SQLException error) {
        return isOwn(error) && !isDisconnect(error) && !is(error, NOT_THE_MESSAGES);
    }

    static boolean isOutage(SQLException error) {
        return isOwn(error) && (is(error, OUTAGES) || LOGIN.contains(error.getErrorCode()));
    }

    static boolean isSessionLimit(SQLException error) {
        return isOwn(error) && SESSION_LIMITS.contains(error.getErrorCode());
    }

    /** These drivers throw the classes of {@code java.sql}, so only the stack tells their errors from others. */
    private static boolean isOwn(SQLException error) {
        return error.getErrorCode() > 0 && Arrays.stream(error.getStackTrace()).limit(1)
            .anyMatch(frame -> frame.getClassName().matches("(com\\.mysql|org\\.mariadb)\\..*"));
    }

    private static boolean is(SQLException error, List<String> numbers) {
        return numbers.contains(Integer.toString(error.getErrorCode()));
    }
}
