package shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import handfast.Handfast;
import handfast.Isolation;
import handfast.Message;
import handfast.ReceiveOptions;
import handfast.Received;
import handfast.SendOptions;
import handfast.TestDatabase;
import handfast.Transaction;
import handfast.junit.HandfastFixture;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.jdbc.datasource.DriverManagerDataSource;

/** The guides' snippets for the plain client, with the fixture for tests without Spring. */
class SnippetsTest extends WithPostgres {
    @RegisterExtension
    static HandfastFixture handfast = new HandfastFixture()
        .definitions(Path.of("target/test-classes/handfast.toml"))
        .database("shop", JDBC_URL, USER, PASSWORD);

    private final Handfast hf = handfast.client();
    private final DataSource dataSource = new DriverManagerDataSource(JDBC_URL, USER, PASSWORD);

    private static void book(Connection db, String order) throws SQLException {
        TestDatabase.book(db, order);
    }

    @Test
    void send() throws Exception {
        // docs:begin send
        Handfast hf = Handfast.connect();
        hf.send("orders", Message.text("two lamps"));
        // docs:end
        hf.close();
        assertEquals(List.of("two lamps"), handfast.texts("orders"));
    }

    @Test
    void sendLater() throws Exception {
        // docs:begin send-later
        hf.send("orders", Message.text("two lamps").withDelay(Duration.ofHours(1)));
        // docs:end
        handfast.drain("orders", (tx, order) -> { });
        assertEquals(1, hf.queue("orders").scheduled());
    }

    @Test
    void sendOnce() throws Exception {
        for (int attempt = 0; attempt < 2; attempt++) {
            // docs:begin send-once
            hf.send("orders", Message.text("two lamps"), SendOptions.DEFAULT.withOnce("order-17"));
            // docs:end
        }
        assertEquals(List.of("two lamps"), handfast.texts("orders"));
    }

    @Test
    void sendKey() {
        // docs:begin send-key
        hf.send("orders", Message.text("two lamps").withKey("customer-7"));
        // docs:end
        ReceiveOptions byKey = ReceiveOptions.waiting(Duration.ZERO).withKey("customer-7");
        assertEquals("two lamps", hf.receive("orders", byKey).text());
    }

    @Test
    void sendWithin() throws Exception {
        // docs:begin send-within
        try (Connection db = dataSource.getConnection(); Statement sql = db.createStatement()) {
            db.setAutoCommit(false);
            sql.execute("insert into booking (body) values ('two lamps')");
            hf.within("shop", sql::execute, tx -> tx.send("shipments", Message.text("two lamps")));
            db.commit();
        }
        // docs:end
        assertShipped("two lamps");
    }

    @Test
    void transaction() throws Exception {
        hf.send("orders", Message.text("two lamps"));
        // docs:begin transaction
        try (Transaction tx = hf.begin()) {
            Received order = tx.receive("orders", Duration.ofSeconds(5));
            if (order != null) {
                Connection db = tx.join("shop", dataSource, Isolation.READ_COMMITTED);
                try (PreparedStatement insert = db.prepareStatement("insert into booking (body) values (?)")) {
                    insert.setString(1, order.text());
                    insert.executeUpdate();
                }
                tx.send("shipments", Message.text(order.text()));
                tx.commit();
            }
        }
        // docs:end
        assertShipped("two lamps");
    }

    @Test
    void batch() throws Exception {
        List.of("a desk", "two lamps").forEach(order -> hf.send("orders", Message.text(order)));
        // docs:begin batch
        try (Transaction tx = hf.begin()) {
            List<Received> orders = tx.receiveMany("orders", 100, ReceiveOptions.waiting(Duration.ofSeconds(5)));
            Connection db = tx.join("shop", dataSource, Isolation.READ_COMMITTED);
            for (Received order : orders) {
                book(db, order.text());
                tx.send("shipments", Message.text(order.text()));
            }
            tx.commit();
        }
        // docs:end
        assertShipped("a desk", "two lamps");
    }

    private void handle(Transaction tx, Received order) throws SQLException {
        book(tx.join("shop", dataSource), order.text());
        tx.send("shipments", Message.text(order.text()));
    }

    @Test
    void anOrderIsShipped() throws Exception {
        hf.send("orders", Message.text("two lamps"));
        handfast.drain("orders", this::handle);
        assertEquals(List.of("two lamps"), handfast.texts("shipments"));
    }

    @Test
    void aBlockCommitsWhenItReturns() throws Exception {
        hf.send("orders", Message.text("two lamps"));
        hf.transaction(tx -> {
            Received order = tx.receive("orders", Duration.ofSeconds(5));
            if (order != null) {
                handle(tx, order);
            }
            return order;
        });
        assertShipped("two lamps");
    }

    private void assertShipped(String... orders) throws Exception {
        assertEquals(List.of(List.of(), List.of(orders), List.of(orders)),
            List.of(handfast.texts("orders"), DATABASE.bookings(), handfast.texts("shipments")));
    }
}
