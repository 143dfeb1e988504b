package handfast;

import java.lang.reflect.Modifier;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;
import java.util.stream.Stream;

/** Runs the server's SQL in a database transaction that the application or its framework owns. */
final class Within implements SendRows.Database {
    final Enlisted enlisted;

    private final SqlExecutor executor;
    private final Script script;
    /** The one connection or statement that the executor has captured, or null. */
    private final Object captured;
    /** The thread that has run the opening SQL. It is null before that, and after {@link #undo}. */
    private Thread entered;

    Within(Enlisted enlisted, SqlExecutor executor) {
        this.enlisted = enlisted;
        this.executor = executor;
        script = new Script(enlisted.answer().message(Wire.Enlisted.SCRIPT), enlisted, null);
        captured = findCaptured(executor);
    }

    /** The fields of a lambda or a method reference are the values that it has captured. */
    private static Object findCaptured(SqlExecutor executor) {
        List<Object> found = new ArrayList<>();
        for (var field : executor.getClass().getDeclaredFields()) {
            Class<?> type = field.getType();
            boolean isJdbc = Connection.class.isAssignableFrom(type) || Statement.class.isAssignableFrom(type);
            if (isJdbc && Modifier.isFinal(field.getModifiers()) && field.trySetAccessible()) {
                try {
                    found.add(field.get(executor));
                } catch (IllegalAccessException error) {
                    return null;
                }
            }
        }
        return found.size() == 1 ? found.get(0) : null;
    }

    void open() throws SQLException {
        entered = Thread.currentThread();
        script.attempt(Wire.Script.SETTINGS, executor);
        run(enlisted.answer().texts(Wire.Enlisted.SQL));
    }

    @Override
    public Enlisted enlisted() {
        return enlisted;
    }

    /** On another thread, an executor such as that of a {@code JdbcTemplate} would reach another transaction. */
    @Override
    public boolean takesRow() {
        return entered != null && (captured != null || entered == Thread.currentThread());
    }

    /** The body may use a captured statement too. SQLite's driver would silently drop its result and its batch. */
    @Override
    public void writeRow(int row) throws SQLException {
        if (!(captured instanceof Statement shared)) {
            run(script.ofRow(row));
            return;
        }
        try (Statement own = shared.getConnection().createStatement()) {
            for (String sql : script.ofRow(row)) {
                own.execute(sql);
            }
        }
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
        if (entered != null) {
            entered = null;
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
