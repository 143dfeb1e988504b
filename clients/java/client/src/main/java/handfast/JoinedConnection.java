package handfast;

import java.lang.reflect.InvocationHandler;
import java.lang.reflect.InvocationTargetException;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.function.Consumer;
import java.util.regex.Pattern;

/**
 * Wraps a joined connection and its statements. It keeps the application from ending the transaction through JDBC, or
 * from working after its end, and notes savepoints, and failures for the blame of the rollback.
 */
final class JoinedConnection implements InvocationHandler {
    private static final String INVALID_TERMINATION = "2D000";
    private static final String INVALID_STATE = "25000";
    /** No guard refuses this at MySQL, or at SQLite without foreign keys. */
    private static final Pattern COMMIT = Pattern.compile("(?i)\\s*(commit|end)\\b");
    /** MariaDB refuses this in an XA transaction, and keeps the rows. */
    private static final Pattern ROLLBACK = Pattern.compile("(?i)\\s*rollback(\\s+work)?[\\s;]*");
    /** At MariaDB and MySQL, a procedure or a prepared statement can set a savepoint too. */
    private static final Pattern SAVEPOINT = Pattern.compile("(?i)savepoint|\\b(call|execute)\\b");

    private final DatabaseBranch branch;
    private final Object target;
    private final Consumer<SQLException> failures;
    private Connection wrapper;
    private Consumer<SQLException> rollbacks;

    private JoinedConnection(DatabaseBranch branch, Object target, Consumer<SQLException> failures) {
        this.branch = branch;
        this.target = target;
        this.failures = failures;
    }

    /**
     * {@code failures} gets each exception, and null for each statement that succeeds. {@code rollbacks} gets each
     * refusal of a rollback.
     */
    static Connection wrap(DatabaseBranch branch, Consumer<SQLException> failures, Consumer<SQLException> rollbacks) {
        JoinedConnection handler = new JoinedConnection(branch, branch.connection, failures);
        handler.rollbacks = rollbacks;
        handler.wrapper = (Connection) handler.proxy(Connection.class);
        return handler.wrapper;
    }

    private Object proxy(Class<?> type) {
        return Proxy.newProxyInstance(JoinedConnection.class.getClassLoader(), new Class<?>[] {type}, this);
    }

    @Override
    public Object invoke(Object proxy, Method method, Object[] arguments) throws Throwable {
        String name = method.getName();
        if (method.getDeclaringClass() == Object.class) {
            return "equals".equals(name) ? proxy == arguments[0] : method.invoke(target, arguments);
        }
        boolean isConnection = proxy == wrapper;
        if ("isClosed".equals(name) || "close".equals(name) && !isConnection) {
            return isConnection && branch.isEnded() ? Boolean.TRUE : forward(method, arguments);
        }
        if ("close".equals(name) || "setAutoCommit".equals(name)) {
            return null;
        }
        if (branch.isEnded()) {
            throw new SQLException(
                "the transaction that " + branch.name() + " had joined has ended; join it again", INVALID_STATE);
        }
        String text = sqlOf(name, arguments);
        if ("commit".equals(name) || "rollback".equals(name) && arguments == null || COMMIT.matcher(text).lookingAt()) {
            SQLException refusal = new SQLException(branch.name() + " has joined a Handfast transaction; end "
                + "that one, or use within if a framework ends the database's transaction", INVALID_TERMINATION);
            if ("rollback".equals(name)) {
                rollbacks.accept(refusal);
            }
            throw refusal;
        }
        if (!branch.isWorking()) {
            throw new SQLException("an earlier statement has ended the transaction at " + branch.name()
                + ", so Handfast's can only be rolled back", INVALID_STATE);
        }
        if ("getAutoCommit".equals(name)) {
            return false;
        }
        if ("getTransactionIsolation".equals(name) && branch.isolation != null) {
            return branch.isolation.jdbcLevel();
        }
        if ("setTransactionIsolation".equals(name) && !branch.isAlwaysSerializable()) {
            if ((int) arguments[0] != wrapper.getTransactionIsolation()) {
                throw new SQLException("the transaction at " + branch.name()
                    + " has begun; pass the isolation level to join", JdbcDriver.ACTIVE_TRANSACTION);
            }
            return null;
        }
        if ("getConnection".equals(name)) {
            return wrapper;
        }
        if ("unwrap".equals(name) && arguments[0] instanceof Class<?> type && type.isInstance(proxy)) {
            return proxy;
        }
        if (!branch.mayHaveSavepoint
                && ("setSavepoint".equals(name) || SAVEPOINT.matcher(text).find() || exposes(name, arguments))) {
            branch.mayHaveSavepoint = true;
        }
        if (name.startsWith("execute")) {
            branch.latest = (Statement) target;
        }
        Object result = forward(method, arguments);
        if (name.startsWith("execute")) {
            branch.noteStatement();
            failures.accept(null);
        }
        return isConnection && result instanceof Statement ? wrapStatement(result, method.getReturnType()) : result;
    }

    /** Returns an empty string if the call has no SQL. */
    private static String sqlOf(String method, Object[] arguments) {
        boolean takesSql = method.startsWith("execute") || method.startsWith("prepare") || "addBatch".equals(method);
        return takesSql && arguments != null && arguments[0] instanceof String sql ? sql : "";
    }

    /** Returns whether the call gives the application a connection or a statement without a wrapper. */
    private static boolean exposes(String method, Object[] arguments) {
        return "unwrap".equals(method) && arguments[0] instanceof Class<?> type
            && (Connection.class.isAssignableFrom(type) || Statement.class.isAssignableFrom(type));
    }

    private Object wrapStatement(Object statement, Class<?> type) {
        JoinedConnection handler = new JoinedConnection(branch, statement, failures);
        handler.wrapper = wrapper;
        handler.rollbacks = rollbacks;
        return handler.proxy(type);
    }

    private Object forward(Method method, Object[] arguments) throws Throwable {
        // A connection that the application has closed is no sign of an outage.
        boolean wasOpen = !branch.isClosed();
        try {
            return method.invoke(target, arguments);
        } catch (InvocationTargetException thrown) {
            if (thrown.getCause() instanceof SQLException error && !branch.isEnded()) {
                if (wasOpen) {
                    branch.noteFailure();
                    branch.noteStatement();
                }
                if (arguments != null && arguments[0] instanceof String sql && ROLLBACK.matcher(sql).matches()) {
                    rollbacks.accept(error);
                }
                failures.accept(error);
            }
            throw thrown.getCause();
        }
    }
}
