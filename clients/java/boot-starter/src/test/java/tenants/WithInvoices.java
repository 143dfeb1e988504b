package tenants;

import handfast.junit.HandfastFixture;
import handfast.spring.HandfastListenerContainerFactory;
import jakarta.jms.ConnectionFactory;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.FetchType;
import jakarta.persistence.Id;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.PersistenceContext;
import jakarta.persistence.Version;
import java.sql.SQLException;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.hibernate.annotations.TenantId;
import org.hibernate.context.spi.CurrentTenantIdentifierResolver;
import org.junit.jupiter.api.BeforeEach;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Import;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import shop.WithPostgres;

/** Listeners that set a tenant, which both Hibernate and a routing data source follow. */
@SpringBootTest(classes = WithInvoices.Application.class, properties = {"spring.data.jpa.repositories.enabled=false",
    "handfast.definitions=classpath:habits.toml",
    "spring.jpa.properties.hibernate.tenant_identifier_resolver=tenants.WithInvoices$Resolver",
    "logging.level.org.springframework.orm.jpa=debug"})
public abstract class WithInvoices extends WithPostgres {
    static final ThreadLocal<String> TENANT = new ThreadLocal<>();
    /** Without it, a session that opens before its tenant is set fails. */
    static String defaultTenant;
    private static volatile Runnable listener;

    @Autowired HandfastFixture handfast;
    @Autowired JdbcTemplate jdbc;
    @Autowired JmsTemplate jms;
    @Autowired Invoices invoices;
    @PersistenceContext EntityManager entities;

    /** Has no default, so Hibernate opens no session without a tenant. */
    public static class Resolver implements CurrentTenantIdentifierResolver<String> {
        @Override
        public String resolveCurrentTenantIdentifier() {
            return Objects.requireNonNullElse(TENANT.get(), defaultTenant);
        }

        @Override
        public boolean validateExistingCurrentSessions() {
            return true;
        }
    }

    @Entity(name = "invoice")
    static class Invoice {
        @Id String id;
        @TenantId String tenant;
        @Version Integer version;
        @ManyToOne(fetch = FetchType.LAZY) Invoice original;
        int amount;

        public int amount() {
            return amount;
        }

        static Invoice of(String id) {
            Invoice invoice = new Invoice();
            invoice.id = id;
            return invoice;
        }
    }

    static class Invoices {
        @PersistenceContext EntityManager entities;

        @Transactional
        public void add(String id) {
            entities.persist(Invoice.of(id));
        }

        @Transactional(propagation = Propagation.REQUIRES_NEW)
        public void addApart(String id) {
            add(id);
        }

        @Transactional(readOnly = true)
        public Invoice find(String id) {
            return entities.find(Invoice.class, id);
        }

        @Transactional(readOnly = true)
        public void read(Supplier<?> work) {
            work.get();
        }

        @Transactional
        public void run(Supplier<?> work) {
            work.get();
        }
    }

    @EnableAutoConfiguration
    @Import({Invoices.class, AspectTest.Listeners.class})
    static class Application {
        @Bean
        static DataSource dataSource() {
            return router(new DriverManagerDataSource(JDBC_URL, USER, PASSWORD), "remote",
                new DriverManagerDataSource(JDBC_URL.replaceFirst("[^/]*$", "template1"), USER, PASSWORD));
        }

        @Bean
        static HandfastListenerContainerFactory sharing(
                ConnectionFactory jms, PlatformTransactionManager manager, DataSource dataSource) {
            var factory = new HandfastListenerContainerFactory(jms, "shop", manager, dataSource);
            factory.setDetachEntities(false);
            return factory;
        }

        @JmsListener(destination = "orders")
        @JmsListener(destination = "replies", containerFactory = "sharing")
        public void take(String tenant) {
            TENANT.set(tenant);
            try {
                listener.run();
            } finally {
                TENANT.remove();
            }
        }

        @JmsListener(destination = "shipments")
        @Transactional
        public void takeInTransaction(String tenant) {
            take(tenant);
        }

        @JmsListener(destination = "imports")
        @Transactional(propagation = Propagation.NOT_SUPPORTED)
        public void takeAtLeastOnce(String tenant) {
            take(tenant);
        }
    }

    static DataSource router(DataSource shared, String tenant, DataSource own) {
        AbstractRoutingDataSource router = new AbstractRoutingDataSource() {
            @Override
            protected Object determineCurrentLookupKey() {
                return TENANT.get();
            }
        };
        router.setDefaultTargetDataSource(shared);
        router.setTargetDataSources(Map.of(tenant, own));
        router.afterPropertiesSet();
        return router;
    }

    @BeforeEach
    void createTable() throws SQLException {
        defaultTenant = null;
        DATABASE.column("drop table if exists invoice; create table invoice (id text check (id <> ''), tenant text, "
            + "version int, original_id text, amount int)");
    }

    List<String> deliver(String queue, String tenant, Runnable work) throws Exception {
        listener = work;
        jms.convertAndSend(queue, tenant);
        handfast.drain();
        return stored();
    }

    static List<String> stored() throws SQLException {
        return DATABASE.column("select id || ' ' || tenant from invoice order by id");
    }

    /** Returns a column of the invoice "1", whose original is "0", after a listener has worked on it. */
    String change(String queue, String column, Runnable work) throws Exception {
        DATABASE.column("insert into invoice values ('0', 'acme', 0, null, 7), ('1', 'acme', 0, '0', 0)");
        deliver(queue, "acme", work);
        return DATABASE.column("select " + column + " from invoice where id = '1'").get(0);
    }
}
