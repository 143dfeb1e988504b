package routes;

import static org.junit.jupiter.api.Assertions.assertEquals;

import handfast.Child;
import handfast.Message;
import handfast.junit.HandfastFixture;
import handfast.spring.HandfastListenerContainerFactory;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.MessageListener;
import java.nio.file.Path;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import javax.sql.DataSource;
import org.apache.camel.CamelContext;
import org.apache.camel.builder.RouteBuilder;
import org.apache.camel.component.jms.MessageListenerContainerFactory;
import org.apache.camel.spring.SpringCamelContext;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.extension.RegisterExtension;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.jms.listener.DefaultMessageListenerContainer;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.support.TransactionTemplate;
import shop.WithPostgres;

/** Camel routes and containers that are beans. The guide quotes the atomic ones. */
@ExtendWith(OutputCaptureExtension.class)
class ContainersTest extends WithPostgres {
    @RegisterExtension
    static HandfastFixture handfast = new HandfastFixture()
        .definitions(Path.of("target/test-classes/habits.toml")).database("shop", JDBC_URL, USER, PASSWORD);

    /** Each first delivery fails after its service has returned, where a crash would repeat the row. */
    @EnableAutoConfiguration
    static class Application {
        static final String ATOMIC = "?transacted=true&lazyCreateTransactionManager=false&exposeListenerSession=true"
            + "&consumerType=Custom&messageListenerContainerFactory=#atomic";

        private final Set<String> failed = ConcurrentHashMap.newKeySet();
        @Autowired JdbcTemplate jdbc;

        void book() {
            jdbc.update("insert into booking values ('lamp')");
        }

        void failOnce(String consumer) {
            if (failed.add(consumer)) {
                throw new IllegalStateException("not yet");
            }
        }

        @Bean
        MessageListener listener(TransactionTemplate service, JmsTemplate jms) {
            return message -> {
                service.executeWithoutResult(status -> {
                    book();
                    jms.convertAndSend("shipments", "lamp");
                });
                failOnce("container");
            };
        }

        @Bean
        CamelContext camel(ApplicationContext context) throws Exception {
            CamelContext camel = new SpringCamelContext(context);
            RouteBuilder.addRoutes(camel, routes -> {
                routes.from("jms:queue:payments" + ATOMIC).to("direct:book").process(exchange -> failOnce("route"));
                routes.from("jms:queue:imports?transacted=true").to("direct:book");
                routes.from("direct:book").transacted().process(exchange -> book()).to("jms:queue:shipments");
            });
            return camel;
        }

        @Bean
        MessageListenerContainerFactory atomic(
                ConnectionFactory factory, PlatformTransactionManager manager, DataSource dataSource) {
            var containers = new HandfastListenerContainerFactory(factory, "shop", manager, dataSource);
            return endpoint -> containers.createContainer();
        }

        @Bean
        DefaultMessageListenerContainer orders(ConnectionFactory factory, PlatformTransactionManager manager,
                DataSource dataSource, MessageListener listener) {
            var containers = new HandfastListenerContainerFactory(factory, "shop", manager, dataSource);
            var container = containers.createContainer();
            container.setDestinationName("orders");
            container.setMessageListener(listener);
            return container;
        }

        @Bean
        DefaultMessageListenerContainer numbers(ConnectionFactory factory, MessageListener listener) {
            var container = new DefaultMessageListenerContainer();
            container.setConnectionFactory(factory);
            container.setDestinationName("numbers");
            container.setMessageListener(listener);
            return container;
        }
    }

    @Test
    void theContainersOfTheFactoryAreAtomicAndOthersGetNoMessage(CapturedOutput log) throws Exception {
        var context = SpringApplication.run(Application.class, "--spring.profiles.active=jdbc",
            "--handfast.definitions=", "--spring.datasource.url=" + DATABASE.jdbcUrl());
        try (context) {
            for (String queue : List.of("imports", "numbers")) {
                handfast.client().send(queue, Message.text("lamp"));
                Child.eventually("the refusal is logged", () -> log.getAll().contains(queue + " would not commit"));
            }
            for (String queue : List.of("orders", "payments")) {
                handfast.client().send(queue, Message.text("lamp"));
                Child.eventually("the order is consumed", () -> handfast.client().queue(queue).messages() == 0);
            }
        }
        assertEquals(List.of("lamp", "lamp"), DATABASE.bookings());
        assertEquals(List.of("lamp", "lamp"), handfast.texts("shipments"));
    }
}
