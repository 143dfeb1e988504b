package handfast;

import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;

/**
 * A database that has joined a transaction, on the application's JDBC connection. It runs the steps of the server's
 * {@link Script}, and leaves the meaning of their errors to the server.
 */
final class DatabaseBranch implements SendRows.Database {
    /** The time limit of Handfast's own statements. After 30 s without a report, the coordinator fences the branch. */
    private static final int ANSWERED_WITHIN = 20_000;
    /** The session ends so long after the transaction's timeout, which the server has counted by then. */
    private static final int CUT_OFF_GRACE = 1_000;

    final Enlisted enlisted;
    final Connection connection;
    /** The level that the application has asked for, or null. */
    final Isolation isolation;
    /** The statement that the application has executed last, or null. */
    volatile Statement latest;
    /** False for as long as the application has used only the wrapper, and has set no savepoint through it. */
    volatile boolean mayHaveSavepoint;

    private final boolean borrowed;
    /** Completes at the timeout, unless the end has cancelled it. */
    private final CompletableFuture<Void> timer = new CompletableFuture<>();
    private boolean isTimerStopped;
    private JdbcDriver driver;
    private Script script;
    private boolean autoCommit;
    private int networkTimeout;
    /** The application may run statements: the transaction is open, and Handfast has not begun to end it. */
    private volatile boolean isWorking;
    /** Handfast has committed, prepared or rolled back, and the connection is the application's again. */
    private volatile boolean ended;
    private volatile boolean lost;
    /** The result of {@link #howEndedByProgram} before the rollback. */
    private String endedByProgram;

    /** Checks that the connection leads to the registered database (P3), and begins the work there. */
    DatabaseBranch(Enlisted enlisted, Work.Lender lender, boolean borrowed, Isolation isolation) throws SQLException {
        if (!enlisted.answer().has(Wire.Enlisted.SCRIPT)) {
            throw enlisted.isNoKindFor(enlisted.kind().startsWith("odbc-")
                ? "join; for ODBC, begin and commit the transaction yourself, and use within" : "join");
        }
        this.enlisted = enlisted;
        this.borrowed = borrowed;
        mayHaveSavepoint = !borrowed;
        this.isolation = isolation;
        connection = lender.lend();
        try {
            check();
            open();
        } catch (SQLException | RuntimeException error) {
            ended = true;
            release();
            throw error;
        }
        timer.completeOnTimeout(null, enlisted.leftMs() + CUT_OFF_GRACE, TimeUnit.MILLISECONDS)
            .thenRun(() -> Server.background("timeout", this::cutOff));
    }

    private void check() throws SQLException {
        if (connection.isClosed()) {
            throw new JoinException("the connection given for " + name() + " is closed");
        }
        driver = JdbcDriver.of(connection);
        if (!enlisted.kind().startsWith(driver.database + "-")) {
            throw misuse("leads to " + driver.database + ", but that resource is registered as " + enlisted.kind());
        }
        Fields lists = enlisted.answer().message(Wire.Enlisted.SCRIPT);
        // A pool that gets the connection back too early cannot roll back XA, and would lend the open transaction.
        if (lists.flag(Wire.Script.XA) && !borrowed && connection != driver.physical) {
            if (!enlisted.answer().has(Wire.Enlisted.SCRIPT_WITHOUT_XA)) {
                throw misuse("is a pool's, which could lend it again inside the XA transaction; pass the DataSource");
            }
            lists = enlisted.answer().message(Wire.Enlisted.SCRIPT_WITHOUT_XA);
        }
        script = new Script(lists, enlisted, isolation);
    }

    private void open() throws SQLException {
        autoCommit = connection.getAutoCommit();
        networkTimeout = connection.getNetworkTimeout();
        limitWaits(Math.clamp(enlisted.waitsEnd() - Clock.now(), 100, ANSWERED_WITHIN));
        if (!driver.isIdle(script)) {
            limitWaits(networkTimeout);
            throw refuseOpenTransaction();
        }
        try {
            driver.open(script);
        } catch (SQLException | RuntimeException error) {
            endByRollback();
            throw error;
        }
        limitWaits(networkTimeout);
        isWorking = true;
    }

    private JoinException refuseOpenTransaction() {
        if (!borrowed) {
            return misuse("is inside a transaction, which a SELECT may have opened too, and at SQLite turning "
                + "auto-commit off; end it first, or use within in that transaction");
        }
        // The transaction may have the pool's settings, such as the schema. After a rollback, the next join lacks them.
        disconnect();
        return misuse("is inside a transaction when its DataSource lends it; set the pool's autoCommit to true, or use "
            + "within if a framework has begun the transaction");
    }

    private JoinException misuse(String why) {
        return JoinException.misuse("the connection given for " + name() + " " + why);
    }

    /** Precedes the end. Afterwards the connection is either lost or left alone. */
    synchronized void stopTimer() {
        isTimerStopped = true;
        timer.cancel(false);
    }

    /** Ends the session, which frees its locks (P181). A database may go on with a statement on a closed socket. */
    private synchronized void cutOff() {
        if (isTimerStopped || howEndedByProgram() != null) {
            return;
        }
        Server.LOG.log(System.Logger.Level.WARNING, "a transaction has timed out; ending its session at " + name());
        lost = true;
        if (latest != null) {
            close(latest::cancel);
        }
        close(() -> driver.physical.abort(Runnable::run));
        // SQLite's driver ignores the abort.
        close(driver.physical);
    }

    /** Follows each statement of the application, which may have ended the transaction, also by an error. */
    void noteStatement() {
        if (isWorking && driver.hasEnded()) {
            isWorking = false;
        }
    }

    /** Follows a failure on a connection that was open. */
    void noteFailure() {
        lost |= isClosed();
    }

    String name() {
        return enlisted.name();
    }

    /** Returns whether this database's commit is the decision of the whole transaction (P11). */
    boolean isLast() {
        return script.lists().has(Wire.Script.COMMIT);
    }

    /** Returns whether the marker row is inserted before the work, so that the coordinator sees any commit. */
    boolean hasEarlyMarker() {
        return script.lists().has(Wire.Script.MARK);
    }

    /** Describes the loss of the connection, perhaps for the size of a value, which escaping can double. */
    Encoder describeLoss(long receivedBytes) {
        long max = script.lists().number(Wire.Script.STATEMENT_BYTES_MAX);
        int condition = max > 0 && 2 * receivedBytes > max
            ? Wire.DatabaseErrorCondition.OVERSIZED : Wire.DatabaseErrorCondition.CONNECTION;
        return new Encoder().text(Wire.DatabaseError.RESOURCE, name()).number(Wire.DatabaseError.CONDITION, condition);
    }

    boolean isAlwaysSerializable() {
        return driver instanceof JdbcDriver.Xerial;
    }

    boolean isWorking() {
        return isWorking;
    }

    boolean isEnded() {
        return ended;
    }

    boolean isLost() {
        return lost;
    }

    /** Returns how code outside of the wrapper has ended the transaction, as by returning it to a pool, or null. */
    String howEndedByProgram() {
        return endedByProgram == null && !ended && !lost && isClosed() ? "has had its connection closed"
            : endedByProgram;
    }

    @Override
    public Enlisted enlisted() {
        return enlisted;
    }

    /** A transaction that has ended cannot commit, and its end reports why. */
    @Override
    public boolean takesRow() {
        return mayHaveSavepoint && isWorking && howEndedByProgram() == null;
    }

    @Override
    public void writeRow(int row) throws SQLException {
        try {
            driver.run(script.ofRow(row), 0);
        } catch (SQLException error) {
            noteFailure();
            noteStatement();
            throw error;
        }
    }

    /** Checks the work, and writes the marker row unless it is early (P11). A two-phase database also prepares. */
    void finish() throws SQLException {
        isWorking = false;
        run(script.of(Wire.Script.CLOSE), 0);
        if (!isLast()) {
            leave();
        }
    }

    /** Commits after the coordinator's Go, whose statements fail at a copy of the database (P161). */
    void commit(List<String> probes) throws SQLException {
        run(Stream.concat(probes.stream(), script.of(Wire.Script.COMMIT).stream()).toList(),
            Clock.now() + ANSWERED_WITHIN);
        leave();
    }

    private void run(List<String> statements, long until) throws SQLException {
        try {
            limitWaits(ANSWERED_WITHIN);
            driver.run(statements, until);
        } catch (SQLException error) {
            noteFailure();
            throw error;
        }
    }

    /** Afterwards nothing more can commit, because a failed rollback closes the connection (P21). */
    void endByRollback() {
        if (ended || isClosed()) {
            endedByProgram = howEndedByProgram();
            ended = true;
            return;
        }
        endedByProgram = isWorking && driver.hasEnded() ? "has ended without Handfast" : null;
        isWorking = false;
        try {
            limitWaits(ANSWERED_WITHIN);
            enlisted.undoErrors().addAll(script.attempt(Wire.Script.UNDO, driver::execute));
            run(script.of(Wire.Script.ROLL_BACK), 0);
            leave();
        } catch (SQLException error) {
            disconnect();
        }
    }

    void release() {
        if (!ended) {
            disconnect();
        }
        if (borrowed) {
            close(connection);
        }
    }

    private void leave() {
        ended = true;
        try {
            driver.restore(autoCommit);
            limitWaits(networkTimeout);
        } catch (SQLException error) {
            disconnect();
        }
    }

    private void disconnect() {
        ended = true;
        lost = true;
        close(driver.physical);
    }

    private void close(AutoCloseable which) {
        try {
            which.close();
        } catch (Exception error) {
            Server.LOG.log(System.Logger.Level.DEBUG, "closing the connection to " + name() + " has failed", error);
        }
    }

    boolean isClosed() {
        try {
            return connection.isClosed();
        } catch (SQLException error) {
            return true;
        }
    }

    private void limitWaits(int millis) throws SQLException {
        connection.setNetworkTimeout(Runnable::run, millis);
    }
}
