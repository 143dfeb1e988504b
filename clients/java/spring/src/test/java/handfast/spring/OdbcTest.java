package handfast.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.Child;
import handfast.JoinException;
import handfast.Message;
import handfast.TestDatabase;
import handfast.TestServer;
import handfast.Transaction;
import handfast.jms.HandfastConnectionFactory;
import jakarta.jms.TextMessage;
import java.nio.file.Path;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.jms.config.SimpleJmsListenerEndpoint;
import org.springframework.jms.listener.DefaultMessageListenerContainer;
import org.springframework.jms.listener.SessionAwareMessageListener;

/** A listener with JDBC at a PostgreSQL that the server reaches over ODBC, where it cannot see an open marker row. */
@EnabledIfEnvironmentVariable(named = "HANDFAST_NIGHTLY", matches = ".+")
@Timeout(180)
class OdbcTest {
    private final Set<String> failed = ConcurrentHashMap.newKeySet();

    private void book(JdbcTemplate jdbc, String order) {
        if (order.equals("hidden rollback")) {
            jdbc.execute("rollback");
        }
        jdbc.update("insert into booking values (?)", order);
        if (order.equals("hidden rollback")) {
            jdbc.execute("commit");
        } else if (order.equals("swallowed error") && failed.add(order)) {
            assertThrows(RuntimeException.class, () -> jdbc.execute("select 1 / 0"));
        } else if (order.startsWith("state ") && (order.startsWith("state 2") || failed.add(order))) {
            throw new IllegalStateException(new SQLException("from another driver", order.substring(6)));
        }
    }

    @Test
    void messagesFollowTheDatabase(@TempDir Path directory) throws Exception {
        try (TestDatabase database = TestDatabase.postgres();
                TestServer server = new TestServer(directory, database.odbcSource("shop"))) {
            server.addResource("shop", "--database", "odbc://shop", "--commits-are-durable");
            server.client().createQueue("orders", Map.of("max-attempts", "2", "max-abandoned", "2", "retry", "0s"));
            server.client().createQueue("shipments");
            DataSource dataSource = new DriverManagerDataSource(database.jdbcUrl());
            try (Transaction tx = server.client().begin()) {
                String refusal = assertThrows(JoinException.class, () -> tx.join("shop", dataSource)).getMessage();
                assertTrue(refusal.contains("within"), refusal);
            }

            List<String> good = List.of("lamp", "state 40001", "state HYT00", "swallowed error");
            good.forEach(order -> server.client().send("orders", Message.text(order)));
            List.of("hidden rollback", "bad", "state 23000")
                .forEach(order -> server.client().send("orders", Message.text(order)));
            SimpleJmsListenerEndpoint endpoint = new SimpleJmsListenerEndpoint();
            endpoint.setDestination("orders");
            endpoint.setMessageListener(message -> { });
            DefaultMessageListenerContainer container = new HandfastListenerContainerFactory(
                new HandfastConnectionFactory(server.url()), "shop",
                ObservedManagers.observe(new JdbcTransactionManager(dataSource)), dataSource)
                .createListenerContainer(endpoint);
            container.setMessageListener((SessionAwareMessageListener<TextMessage>) (order, session) -> {
                session.createProducer(session.createQueue("shipments")).send(order);
                book(new JdbcTemplate(dataSource), order.getText());
            });
            container.afterPropertiesSet();
            container.start();
            try {
                Child.eventually("orders is empty", () -> server.client().queue("orders").messages() == 0);
            } finally {
                container.shutdown();
            }

            assertEquals(List.of("hidden rollback", "lamp", "state 40001", "state HYT00", "swallowed error"),
                database.bookings());
            assertEquals(good, server.texts("shipments"));
            assertEquals(Map.of("hidden rollback", "Rejected", "bad", "MaxAttempts", "state 23000", "MaxAttempts"),
                server.messages("dead-letter").stream()
                    .collect(Collectors.toMap(each -> each.text(), each -> each.deadLetter().reason())));
        }
    }
}
