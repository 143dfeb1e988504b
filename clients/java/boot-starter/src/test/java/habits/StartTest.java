package habits;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertTrue;

import handfast.Child;
import handfast.Message;
import handfast.Received;
import handfast.RetryAfterException;
import handfast.jms.HandfastXAConnectionFactory;
import handfast.junit.HandfastFixture;
import jakarta.jms.ConnectionFactory;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.jms.XAConnectionFactoryWrapper;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;
import org.springframework.jms.connection.JmsTransactionManager;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.test.util.ReflectionTestUtils;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.jta.JtaTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;
import shop.WithPostgres;

/** Starts an application as its main method would, so that it applies its definitions and its listeners run. */
@ExtendWith(OutputCaptureExtension.class)
class StartTest extends WithPostgres {
    @RegisterExtension
    static HandfastFixture handfast = new HandfastFixture().database("shop", JDBC_URL, USER, PASSWORD);
    private static final String BY_CHOICE = "--handfast.atomic-by-default=false";
    private static final String PROXIED = "--spring.main.sources=" + Proxied.class.getName();

    @EnableAutoConfiguration
    static class Application {
        private final AtomicInteger deliveries = new AtomicInteger();
        @Autowired JdbcTemplate jdbc;

        @Bean
        static DefaultJmsListenerContainerFactory billing(
                ConnectionFactory jms, PlatformTransactionManager database, @Value("${billing:none}") String kind) {
            var factory = "subclass".equals(kind) ? new DefaultJmsListenerContainerFactory() { }
                : new DefaultJmsListenerContainerFactory();
            factory.setConnectionFactory(jms);
            factory.setReceiveTimeout(50L);
            factory.setTransactionManager(switch (kind) {
                case "database" -> database;
                case "jms" -> new JmsTransactionManager(jms);
                case "jta" -> new JtaTransactionManager();
                default -> null;
            });
            return factory;
        }

        @JmsListener(destination = "orders", containerFactory = "billing")
        void book(String order) {
            jdbc.update("insert into booking values (?)", order);
            if ("later".equals(order)) {
                throw new RetryAfterException(Duration.ofHours(1));
            }
            if ("fails once".equals(order) && deliveries.incrementAndGet() == 1) {
                throw new ArithmeticException("no price");
            }
        }
    }

    static class Proxied {
        @Bean
        DataSource dataSource() {
            return new TransactionAwareDataSourceProxy(new DriverManagerDataSource(DATABASE.jdbcUrl()));
        }

        @Bean
        XAConnectionFactoryWrapper wrapper() {
            return ConnectionFactory.class::cast;
        }
    }

    private static ConfigurableApplicationContext start(String... arguments) {
        return new SpringApplicationBuilder(Application.class).profiles("jdbc")
            .properties("spring.datasource.url=" + DATABASE.jdbcUrl()).run(arguments);
    }

    /** The endpoint's classes differ between the versions of Spring Boot. */
    private static String health(ConfigurableApplicationContext context) {
        Object health = ReflectionTestUtils.invokeMethod(context.getBean("healthEndpoint"), "health");
        return ReflectionTestUtils.invokeGetterMethod(health, "status").toString();
    }

    @Test
    void aProxiedDataSourceIsAtomicAndARetryStopsNoOtherMessage(CapturedOutput log) throws Exception {
        try (ConfigurableApplicationContext context = start("--handfast.server=" + handfast.url(), PROXIED)) {
            assertEquals("UP", health(context));
            assertInstanceOf(TransactionAwareDataSourceProxy.class, context.getBean(DataSource.class));
            JmsTemplate jms = context.getBean(JmsTemplate.class);
            context.getBean(TransactionTemplate.class).executeWithoutResult(status -> {
                jms.convertAndSend("orders", "undone");
                status.setRollbackOnly();
            });
            List.of("later", "lamp").forEach(order -> jms.convertAndSend("orders", order));
            Child.eventually("the second order is booked", () -> DATABASE.bookings().equals(List.of("lamp")));
        }
        assertEquals(List.of(0), handfast.messages("orders").stream().map(Received::abandoned).toList());
        assertFalse(log.getAll().contains("asked for a retry"));
    }

    /** Without a manager, Spring's factory acknowledges a message before its listener, and so never repeats it. */
    @ParameterizedTest
    @CsvSource({"database, true, 2, 1", "jms, false, 2, 2", "none, false, 1, 1"})
    void aFailureHasTheEffectThatTheFactoryAsksFor(String manager, boolean atomicByDefault, int deliveries, int rows)
            throws Exception {
        Application application;
        try (var context = start("--billing=" + manager, "--handfast.atomic-by-default=" + atomicByDefault)) {
            application = context.getBean(Application.class);
            handfast.client().send("orders", Message.text("fails once"));
            Child.eventually("the order is consumed",
                () -> application.deliveries.get() > 0 && handfast.client().queue("orders").messages() == 0);
        }
        assertEquals(List.of(deliveries, rows), List.of(application.deliveries.get(), DATABASE.bookings().size()));
    }

    @Test
    void anApplicationThatRunsAsBeforeKeepsXaAndNeedsNoResource() {
        try (ConfigurableApplicationContext context = start(BY_CHOICE, PROXIED, "--handfast.resource=")) {
            assertInstanceOf(HandfastXAConnectionFactory.class, context.getBean(ConnectionFactory.class));
        }
    }

    @Test
    void anUnknownResourceIsReported(CapturedOutput log) {
        try (ConfigurableApplicationContext context = start("--handfast.resource=shpo")) {
            assertTrue(log.getAll().contains("handfast.resource=shpo cannot be used"));
            assertEquals("DOWN", health(context));
        }
    }

    @Test
    void aMisspeltPropertyOrDefinitionStopsTheStart(@TempDir Path directory) throws Exception {
        assertFails("handfast.resuorce", () -> start("--handfast.resuorce=shop"));
        assertFails("from 1 second to 24 hours, but is 60 ms", () -> start("--handfast.listener-timeout=60"));
        Path file = Files.writeString(directory.resolve("bad.toml"), "[queues.orders]\ncolour = 1\n");
        assertFails("line 2", () -> start("--handfast.definitions=" + file.toUri()));
    }

    @Test
    void settingsThatCannotBeHonouredStopTheStart() {
        assertFails("set handfast.resource", () -> start("--handfast.resource="));
        assertFails("billing would not commit together", () -> start("--billing=subclass"));
        assertFails("the bean billing cannot be atomic: its JmsTransactionManager", () -> start("--billing=jms"));
        assertFails("HandfastXAConnectionFactory", () -> start("--billing=jta"));
        assertFails("without the ListenerInterceptor", () -> start(BY_CHOICE, "--handfast.listener-timeout=1m"));
    }
}
