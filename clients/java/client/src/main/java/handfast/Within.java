package handfast;

import java.sql.SQLException;
import java.util.List;
import java.util.stream.Stream;

/** Runs the server's SQL in a database transaction that the application or its framework owns. */
final class Within {
    final Enlisted enlisted;

    private final SqlExecutor executor;
    private final Script script;
    private boolean isEntered;

    Within(Enlisted enlisted, SqlExecutor executor) {
        this.enlisted = enlisted;
        this.executor = executor;
        script = new Script(enlisted.answer().message(Wire.Enlisted.SCRIPT), enlisted, null);
    }

    void open() throws SQLException {
        isEntered = true;
        script.attempt(Wire.Script.SETTINGS, executor);
        run(enlisted.answer().texts(Wire.Enlisted.SQL));
    }

    /** Returns whether only a failure of the closing SQL shows that the marker row is gone. */
    boolean needsClosing() {
        return enlisted.answer().flag(Wire.Enlisted.NEEDS_CLOSING);
    }

    /** Returns the closing SQL of a Go. A worker's also lifts its guards. */
    List<String> closing(Fields go) {
        return Stream.concat(go.texts(Wire.Go.SQL).stream(), script.of(Wire.Script.COMMIT).stream()).toList();
    }

    /** Succeeds if the connection still runs statements. */
    void probe() throws SQLException {
        executor.execute(enlisted.answer().text(Wire.Enlisted.PROBE));
    }

    /** Rolls back a worker's work, and restores its session. A session that keeps the guards is ended. */
    void undo() {
        if (isEntered) {
            isEntered = false;
            enlisted.undoErrors().addAll(script.attempt(Wire.Script.UNDO, executor));
            try {
                run(script.of(Wire.Script.ROLL_BACK));
            } catch (SQLException | RuntimeException error) {
                script.attempt(Wire.Script.ABORT, executor);
            }
        }
    }

    void run(List<String> statements) throws SQLException {
        for (String sql : statements) {
            executor.execute(sql);
        }
    }
}
