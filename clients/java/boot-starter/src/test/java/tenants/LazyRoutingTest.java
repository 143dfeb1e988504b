package tenants;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static tenants.WithInvoices.TENANT;

import handfast.junit.HandfastFixture;
import java.util.List;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.support.TransactionTemplate;
import shop.WithPostgres;

/** Services that set their tenant themselves, which a lazy proxy around a routing data source allows. */
@SpringBootTest(classes = LazyRoutingTest.Application.class, properties = "spring.profiles.active=jdbc")
class LazyRoutingTest extends WithPostgres {
    private static volatile Runnable listener;

    @Autowired HandfastFixture handfast;
    @Autowired JdbcTemplate jdbc;
    @Autowired JmsTemplate jms;
    @Autowired TransactionTemplate service;

    @EnableAutoConfiguration
    static class Application {
        @Bean
        static DataSource dataSource() {
            String url = DATABASE.jdbcUrl();
            return new LazyConnectionDataSourceProxy(WithInvoices.router(
                new DriverManagerDataSource(url), "acme", new DriverManagerDataSource(url + "&ApplicationName=acme")));
        }

        @JmsListener(destination = "orders")
        public void take(String order) {
            listener.run();
        }
    }

    private void deliver(Runnable work) throws Exception {
        listener = work;
        jms.convertAndSend("orders", "lamp");
        handfast.drain();
    }

    private void book(String tenant, String setting) {
        TransactionTemplate strict = new TransactionTemplate(service.getTransactionManager());
        strict.setIsolationLevel(TransactionDefinition.ISOLATION_SERIALIZABLE);
        strict.executeWithoutResult(status -> {
            TENANT.set(tenant);
            try {
                jdbc.update("insert into booking values (current_setting(?))", setting);
            } finally {
                TENANT.remove();
            }
        });
    }

    @Test
    void theFirstStatementChoosesTheTenant() throws Exception {
        deliver(() -> {
            service.executeWithoutResult(status -> {
                jms.convertAndSend("shipments", "undone");
                status.setRollbackOnly();
            });
            book("acme", "application_name");
            book("acme", "transaction_isolation");
        });
        assertEquals(List.of("acme", "serializable"), DATABASE.bookings());
        assertEquals(List.of(), handfast.texts("shipments"));
    }

    @Test
    void aSecondTenantIsRefused() throws Exception {
        assertThrows(IllegalStateException.class, () -> deliver(() -> {
            service.executeWithoutResult(status -> { });
            jdbc.execute("select 1");
            book("acme", "application_name");
        }));
        assertEquals(List.of(), DATABASE.bookings());
    }
}
