package handfast.acceptance;

import handfast.jms.HandfastXAConnectionFactory;
import jakarta.jms.ConnectionFactory;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.jms.XAConnectionFactoryWrapper;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.stereotype.Component;

/** The Spring Boot application of the guide. Only one bean knows the provider. */
@SpringBootApplication(proxyBeanMethods = false)
public final class OrdersApplication {
    /** The order that always fails, after its insert and its send. */
    static final String BAD_ORDER = "13";

    private OrdersApplication() {}

    /** Takes Spring's properties as arguments. */
    public static void main(String[] arguments) {
        SpringApplication.run(OrdersApplication.class, arguments);
    }

    @Bean
    ConnectionFactory jms(XAConnectionFactoryWrapper wrapper, @Value("${handfast.url}") String url) throws Exception {
        return wrapper.wrapConnectionFactory(new HandfastXAConnectionFactory(url));
    }

    @Component
    record Orders(JdbcTemplate jdbc, JmsTemplate jms) {
        @JmsListener(destination = "orders", concurrency = "8-8")
        void book(String order) {
            jdbc.update("insert into booking (body) values (?)", order);
            jms.convertAndSend("shipments", order);
            if (order.equals(BAD_ORDER)) {
                throw new IllegalArgumentException("order " + order + " cannot be booked");
            }
        }
    }
}
