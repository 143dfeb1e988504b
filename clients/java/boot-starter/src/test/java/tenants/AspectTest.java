package tenants;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.util.List;
import org.aopalliance.intercept.MethodInterceptor;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.springframework.aop.Advisor;
import org.springframework.aop.support.NameMatchMethodPointcutAdvisor;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Role;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.event.TransactionPhase;
import org.springframework.transaction.event.TransactionalEventListener;

/**
 * An aspect sets the tenant around a {@code @Transactional} listener. Each test first calls the listener directly, as a
 * container of plain Spring does.
 */
class AspectTest extends WithInvoices {
    private static Runnable lookUpTenant;

    @Autowired Listeners listeners;

    record Paid(String id) { }

    static class Listeners {
        @Autowired Invoices invoices;
        @Autowired ApplicationEventPublisher events;

        @Bean
        @Role(BeanDefinition.ROLE_INFRASTRUCTURE)
        static Advisor tenantAspect() {
            var advisor = new NameMatchMethodPointcutAdvisor((MethodInterceptor) call -> {
                lookUpTenant.run();
                TENANT.set("acme");
                try {
                    return call.proceed();
                } finally {
                    TENANT.remove();
                }
            });
            advisor.setMappedNames("pay", "bill");
            advisor.setOrder(0);
            return advisor;
        }

        @JmsListener(destination = "payments")
        @Transactional
        public void pay(String id) {
            events.publishEvent(new Paid(id));
        }

        @JmsListener(destination = "numbers")
        @Transactional
        public void bill(String id) {
            invoices.add(id);
        }

        @TransactionalEventListener(phase = TransactionPhase.BEFORE_COMMIT)
        public void before(Paid paid) {
            invoices.add(paid.id() + "a");
        }

        @TransactionalEventListener
        public void after(Paid paid) {
            invoices.addApart(paid.id() + "b");
        }
    }

    @BeforeEach
    void setDefaults() {
        defaultTenant = "shared";
        lookUpTenant = () -> { };
    }

    @Test
    void anEventThatWouldLoseItsTenantFailsTheDelivery() throws Exception {
        listeners.pay("1");
        assertFails("events and callbacks would run after", () -> deliver("payments", "2", null));
        assertEquals(List.of("1a acme", "1b acme"), stored());
    }

    @Test
    void aLookupThatFixesTheTenantFailsTheDelivery() throws Exception {
        lookUpTenant = () -> invoices.find("0");
        listeners.bill("1");
        assertFails("Listeners.bill is refused", () -> deliver("numbers", "2", null));
        assertEquals(List.of("1 acme"), stored());
    }
}
