package shop;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.TestDatabase;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.SQLException;
import java.util.Objects;
import java.util.stream.Stream;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.function.Executable;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;

/** The base of the tests that share one PostgreSQL, which asks their user for a password. */
@Timeout(300)
public abstract class WithPostgres {
    protected static final TestDatabase DATABASE = start();
    protected static final String JDBC_URL = DATABASE.jdbcUrl().replace("?user=app", "");
    protected static final String USER = "till";
    protected static final String PASSWORD = "50% off @ a+b";

    private static TestDatabase start() {
        try {
            TestDatabase database = TestDatabase.postgres();
            Runtime.getRuntime().addShutdownHook(new Thread(WithPostgres::stop));
            database.column("create table purchase (body text)");
            database.column("create user " + USER + " superuser password '" + PASSWORD + "'");
            Files.writeString(Path.of(database.column("show hba_file").get(0)),
                "host all app 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 password\n");
            database.column("select pg_reload_conf()");
            return database;
        } catch (Exception error) {
            throw new IllegalStateException(error);
        }
    }

    private static void stop() {
        try {
            DATABASE.close();
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    @DynamicPropertySource
    static void dataSource(DynamicPropertyRegistry properties) {
        properties.add("spring.datasource.url", () -> JDBC_URL);
        properties.add("spring.datasource.username", () -> USER);
        properties.add("spring.datasource.password", () -> PASSWORD);
        properties.add("spring.datasource.hikari.minimum-idle", () -> 1);
    }

    /** Asserts that the call fails, with these words in its message or in that of a cause. */
    protected static void assertFails(String words, Executable call) {
        Throwable error = assertThrows(RuntimeException.class, call);
        assertTrue(Stream.iterate(error, Objects::nonNull, Throwable::getCause)
            .anyMatch(cause -> cause.toString().contains(words)), error::toString);
    }

    @BeforeEach
    protected void deleteRows() throws SQLException {
        DATABASE.column("delete from booking; delete from purchase");
    }
}
