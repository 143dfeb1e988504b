package handfast;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.util.List;
import org.flywaydb.core.Flyway;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/** Flyway refuses a schema with unknown tables, and its {@code clean} drops them. */
class FlywayTest {
    @Test
    void migrateAndCleanLeaveTheSchemaHandfastAlone(@TempDir Path directory, @TempDir Path scripts) throws Exception {
        Files.writeString(scripts.resolve("V1__booking.sql"), "create table booking (body text);");
        try (TestDatabase database = TestDatabase.postgres(); TestServer server = new TestServer(directory)) {
            database.column("drop table booking");
            server.addResource("shop", "--postgres", database.url(), "--schema", "handfast");
            Flyway flyway = Flyway.configure().dataSource(database.jdbcUrl(), "app", "")
                .locations("filesystem:" + scripts).cleanDisabled(false).load();
            assertEquals(1, flyway.migrate().migrationsExecuted);
            flyway.clean();
            flyway.migrate();

            try (Connection db = database.connect(); Transaction tx = server.client().begin()) {
                tx.join("shop", db);
                TestDatabase.book(db, "lamp");
                tx.commit();
            }
            assertEquals(List.of("lamp"), database.bookings());
        }
    }
}
