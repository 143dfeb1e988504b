package handfast;

import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.SQLException;
import java.sql.Statement;
import java.sql.Wrapper;
import java.util.List;

/**
 * Runs a {@link Script} on a JDBC connection, and shows the driver's status. This class suits the drivers of MariaDB
 * and MySQL, which take one statement at a time and show no status.
 */
sealed class JdbcDriver {
    /** The SQLSTATE of a call that is not allowed inside a transaction. */
    static final String ACTIVE_TRANSACTION = "25001";

    final Connection connection;
    /** The driver's own connection, which differs if a pool has wrapped it. */
    final Connection physical;
    /** The first part of the kinds of resource that this driver reaches. */
    final String database;

    private JdbcDriver(Connection connection, Connection physical, String database) {
        this.connection = connection;
        this.physical = physical;
        this.database = database;
    }

    static JdbcDriver of(Connection connection) throws SQLException {
        DatabaseMetaData metaData = connection.getMetaData();
        // A proxy may unwrap to itself, but the driver's own metadata knows the driver's connection.
        Connection physical = unwrap(unwrap(metaData, DatabaseMetaData.class).getConnection(), Connection.class);
        return switch (metaData.getDatabaseProductName()) {
            case "PostgreSQL" -> new PgJdbc(connection, physical);
            case "SQLite" -> new Xerial(connection, physical);
            case "MariaDB", "MySQL" -> new JdbcDriver(connection, physical, DatabaseErrors.MYSQL);
            case String other -> new JdbcDriver(connection, physical, other);
        };
    }

    private static <T extends Wrapper> T unwrap(T wrapper, Class<T> type) throws SQLException {
        return wrapper.isWrapperFor(type) ? wrapper.unwrap(type) : wrapper;
    }

    /** Returns whether the connection is outside of a transaction. An open one stays as it is. */
    boolean isIdle(Script script) throws SQLException {
        try {
            run(script.of(Wire.Script.REQUIRE_IDLE), 0);
            return true;
        } catch (SQLException error) {
            if (ACTIVE_TRANSACTION.equals(error.getSQLState())) {
                return false;
            }
            throw error;
        }
    }

    /** Returns whether the driver knows, without a round trip, that the joined transaction has ended. */
    boolean hasEnded() {
        return false;
    }

    /** Runs the first steps, and leaves auto-commit off. Savepoints and cursors need that, and a pool's rollback. */
    void open(Script script) throws SQLException {
        connection.setAutoCommit(false);
        runOpening(script);
    }

    final void runOpening(Script script) throws SQLException {
        script.attempt(Wire.Script.SETTINGS, this::execute);
        run(script.of(Wire.Script.BEGIN, Wire.Script.OPEN, Wire.Script.MARK), script.enlisted().waitsEnd());
    }

    /** Stops at the first error. A statement that finds the database locked is repeated until this time. */
    void run(List<String> statements, long until) throws SQLException {
        for (String sql : statements) {
            execute(sql);
        }
    }

    void restore(boolean autoCommit) throws SQLException {
        connection.setAutoCommit(autoCommit);
    }

    final void execute(String sql) throws SQLException {
        try (Statement statement = connection.createStatement()) {
            statement.setEscapeProcessing(false);
            statement.execute(sql);
        }
    }

    /** PostgreSQL's driver sends a list in one round trip, and follows the status in the database's responses. */
    static final class PgJdbc extends JdbcDriver {
        PgJdbc(Connection connection, Connection physical) {
            super(connection, physical, DatabaseErrors.POSTGRES);
        }

        @Override
        boolean isIdle(Script script) {
            return hasEnded();
        }

        /** The driver refuses this setting inside a transaction. */
        @Override
        boolean hasEnded() {
            try {
                physical.setReadOnly(physical.isReadOnly());
                return true;
            } catch (SQLException error) {
                return false;
            }
        }

        /** Without auto-commit, the driver's {@code autosave} would put the opening into a savepoint. */
        @Override
        void open(Script script) throws SQLException {
            connection.setAutoCommit(true);
            runOpening(script);
            connection.setAutoCommit(false);
        }

        @Override
        void run(List<String> statements, long until) throws SQLException {
            execute(String.join("; ", statements));
        }
    }

    /**
     * Without auto-commit, SQLite's driver keeps a transaction open at all times. So the script replaces the driver's
     * empty transaction, and another empty one follows it.
     */
    static final class Xerial extends JdbcDriver {
        private static final int BUSY = 5;
        private static final long PAUSE_MS = 20;

        Xerial(Connection connection, Connection physical) {
            super(connection, physical, DatabaseErrors.SQLITE);
        }

        @Override
        boolean isIdle(Script script) throws SQLException {
            boolean isIdle = hasEnded();
            if (isIdle) {
                execute("COMMIT");
            }
            return isIdle;
        }

        /** Leaves a transaction open, so that no later statement commits alone. */
        @Override
        boolean hasEnded() {
            try {
                execute("BEGIN");
                return true;
            } catch (SQLException nested) {
                return false;
            }
        }

        @Override
        void open(Script script) throws SQLException {
            connection.setAutoCommit(false);
            execute("COMMIT");
            runOpening(script);
        }

        /** BUSY leaves a transaction open and whole, and is never taken for an outcome (P15). */
        @Override
        void run(List<String> statements, long until) throws SQLException {
            for (int done = 0; done < statements.size();) {
                try {
                    execute(statements.get(done));
                    done++;
                } catch (SQLException error) {
                    if (error.getErrorCode() != BUSY || Clock.now() >= until) {
                        throw error;
                    }
                    Clock.pause(PAUSE_MS);
                }
            }
        }

        @Override
        void restore(boolean autoCommit) throws SQLException {
            hasEnded();
            super.restore(autoCommit);
        }
    }
}
