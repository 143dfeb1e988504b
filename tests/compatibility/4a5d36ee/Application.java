import handfast.Handfast;
import handfast.Isolation;
import handfast.Message;
import handfast.PeekOptions;
import handfast.ReceiveOptions;
import handfast.Received;
import handfast.RefusedException;
import handfast.Transaction;
import handfast.jms.HandfastConnectionFactory;
import handfast.spring.HandfastListenerContainerFactory;
import jakarta.jms.JMSContext;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import javax.sql.DataSource;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.jms.annotation.EnableJms;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;
import org.springframework.messaging.handler.annotation.SendTo;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;

/** A program that was written against commit 4a5d36ee. It has to go on working, so this file is never changed. */
public class Application {
    static final Duration WAIT = Duration.ofSeconds(60);
    static final DataSource SHOP = new DriverManagerDataSource("jdbc:sqlite:shop.db?busy_timeout=30000");
    static final JdbcTemplate JDBC = new JdbcTemplate(SHOP);
    static final PlatformTransactionManager MANAGER = new JdbcTransactionManager(SHOP);

    @EnableJms
    static class Listeners {
        @Bean
        DefaultJmsListenerContainerFactory jmsListenerContainerFactory() {
            var factory = new HandfastListenerContainerFactory(jms(), "ledger", MANAGER, SHOP);
            factory.setErrorHandler(error -> { });
            return factory;
        }

        @JmsListener(destination = "orders", selector = "region = 'emea'")
        @SendTo("shipments")
        public String book(String order) {
            JDBC.update("insert into booking values (?)", order);
            if ("vase".equals(order)) {
                throw new IllegalArgumentException("sold out");
            }
            return order;
        }
    }

    public static void main(String[] arguments) throws SQLException {
        try (Handfast hf = Handfast.connect()) {
            hf.createQueue("orders", Map.of("retry", "1ms", "max-attempts", "2"));
            hf.createQueue("shipments");
            within(hf);
            spring(hf);
            selectors(hf);
            print("rows:", JDBC.queryForList("select body from booking", String.class));
        }
    }

    static void print(Object... values) {
        System.out.println(String.join(" ", Arrays.stream(values).map(String::valueOf).toList()));
    }

    static HandfastConnectionFactory jms() {
        return new HandfastConnectionFactory(System.getenv("HANDFAST_SERVER"));
    }

    static Message order(String body, String region) {
        return Message.text(body).withHeader("region", region);
    }

    static void within(Handfast hf) throws SQLException {
        for (String body : List.of("ghost", "lamp")) {
            new TransactionTemplate(MANAGER).executeWithoutResult(status -> {
                hf.within("ledger", JDBC::execute, tx -> tx.send("orders", Message.text(body)));
                if ("ghost".equals(body)) {
                    status.setRollbackOnly();
                }
            });
        }
        try (Transaction tx = hf.begin()) {
            tx.receive("orders", WAIT);
            tx.rollback();
        }
        try (Transaction tx = hf.begin(); Connection db = SHOP.getConnection(); Statement sql = db.createStatement()) {
            Received order = tx.receive("orders", WAIT);
            print("order:", order.text(), order.attempts(), order.deliveries(), order.isRedelivered());
            db.setAutoCommit(false);
            tx.within("ledger", sql::execute, () -> {
                sql.execute("insert into booking values ('lamp')");
                tx.send("shipments", Message.text(order.text()));
            });
            db.commit();
            tx.commit();
        }
        print("shipped:", hf.receive("shipments", WAIT).text());
    }

    static void spring(Handfast hf) {
        hf.send("orders", order("safe", "apac"));
        hf.send("orders", order("vase", "emea"));
        hf.send("orders", order("desk", "emea"));
        try (var context = new AnnotationConfigApplicationContext(Listeners.class)) {
            print("listener shipped:", hf.receive("shipments", WAIT).text());
            print("listener failed:", hf.receive("dead-letter", WAIT).text());
        }
    }

    static void selectors(Handfast hf) throws SQLException {
        hf.createTopic("offers");
        hf.subscribe("offers", "orders", "region=apac");
        hf.resubscribe("offers", "orders", "selector~=region IN ('emea', 'amer')");
        hf.send("offers", order("pen", "apac"));
        hf.send("offers", order("chair", "amer"));
        try (Transaction tx = hf.begin()) {
            print("selected:", tx.receive("orders", ReceiveOptions.waiting(WAIT).withSelector("region LIKE 'am%'"))
                    .text());
            try (Statement sql = tx.join("ledger", SHOP, Isolation.SERIALIZABLE).createStatement()) {
                sql.execute("insert into booking values ('chair')");
            }
            tx.commit();
        }
        HandfastConnectionFactory factory = jms();
        factory.setPrefetch(1);
        try (JMSContext jms = factory.createContext()) {
            var orders = jms.createQueue("orders");
            jms.createProducer().setProperty("amount", "250").send(orders, "text");
            jms.createProducer().setProperty("amount", 250).send(orders, "number");
            print("typed:", jms.createConsumer(orders, "amount > 100").receiveBody(String.class, WAIT.toMillis()));
        }
        for (Received each : hf.peek("orders", PeekOptions.first(10).withSelector("region IS NOT NULL"))) {
            print("peeked:", each.text());
        }
        try {
            hf.checkSelector("orders", "region =");
        } catch (RefusedException error) {
            print("invalid:", error.code() == RefusedException.SELECTOR_INVALID);
        }
    }
}
