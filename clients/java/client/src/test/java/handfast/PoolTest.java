package handfast;

import static handfast.TestDatabase.book;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.zaxxer.hikari.HikariDataSource;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.util.List;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.api.io.TempDir;

/** A joined connection that returns to HikariCP too early, at the databases where a join can be an XA transaction. */
class PoolTest {
    private TestServer server;

    @BeforeEach
    void start(@TempDir Path directory) throws Exception {
        server = new TestServer(directory);
    }

    @AfterEach
    void stop() {
        server.close();
    }

    @Test
    @EnabledIfEnvironmentVariable(named = "HANDFAST_NIGHTLY", matches = ".+")
    void mariadb() throws Exception {
        try (TestDatabase database = TestDatabase.mariadb()) {
            server.addResource("shop", "--database", database.url());
            assertOtherBorrowersKeepTheirRows(database, withMariadbDriver(database));
            assertOtherBorrowersKeepTheirRows(database, database.jdbcUrl());
            try (HikariDataSource pool = pool(database.jdbcUrl()); Transaction tx = server.client().begin()) {
                Connection db = tx.join("shop", pool);
                book(db, "undone");
                assertThrows(SQLException.class, () -> db.createStatement().execute("rollback"));
                assertThrows(RolledBackException.class, tx::commit);
            }
        }
    }

    @Test
    @EnabledIfEnvironmentVariable(named = "HANDFAST_MYSQL", matches = ".+")
    void mysqlWithTwoPhases() throws Exception {
        try (TestDatabase database = TestDatabase.mysql()) {
            server.addResource("shop", "--database", database.url(), "--two-phase");
            try (HikariDataSource pool = pool(database.jdbcUrl()); Connection lent = pool.getConnection();
                    Transaction tx = server.client().begin()) {
                assertTrue(assertThrows(JoinException.class, () -> tx.join("shop", lent)).getMessage()
                    .contains("DataSource"));
            }
        }
    }

    private static String withMariadbDriver(TestDatabase database) {
        return database.jdbcUrl().replace("jdbc:mysql", "jdbc:mariadb") + "&sslMode=disable";
    }

    private static HikariDataSource pool(String url) {
        HikariDataSource pool = new HikariDataSource();
        pool.setJdbcUrl(url);
        pool.setMaximumPoolSize(1);
        return pool;
    }

    private void assertOtherBorrowersKeepTheirRows(TestDatabase database, String url) throws Exception {
        database.column("delete from booking");
        try (HikariDataSource pool = pool(url)) {
            try (Connection lent = pool.getConnection(); Transaction tx = server.client().begin()) {
                work(tx.join("shop", lent), "1 in time");
                tx.commit();
            }
            borrowAndBook(pool, "2 other");
            try (Transaction tx = server.client().begin()) {
                Connection lent = pool.getConnection();
                work(tx.join("shop", lent), "3 too early");
                lent.close();
                borrowAndBook(pool, "4 other");
                assertFalse(assertThrows(RolledBackException.class, tx::commit).isRetryable());
            }
        }
        assertEquals(List.of("1 in time", "2 other", "4 other"), database.bookings());
    }

    private static void work(Connection joined, String body) throws SQLException {
        assertFalse(joined.getAutoCommit());
        book(joined, body);
        Savepoint savepoint = joined.setSavepoint();
        book(joined, "undone");
        joined.rollback(savepoint);
    }

    private static void borrowAndBook(HikariDataSource pool, String body) throws SQLException {
        try (Connection other = pool.getConnection()) {
            book(other, body);
        }
    }
}
