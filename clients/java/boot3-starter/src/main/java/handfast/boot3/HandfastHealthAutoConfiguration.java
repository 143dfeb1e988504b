package handfast.boot3;

import handfast.boot.HandfastAutoConfiguration;
import handfast.boot.HealthCheck;
import org.springframework.boot.actuate.health.Health;
import org.springframework.boot.actuate.health.HealthIndicator;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.context.annotation.Bean;

/** Adds {@link HealthCheck} to the health endpoint of Spring Boot 3. */
@AutoConfiguration(after = HandfastAutoConfiguration.class)
@ConditionalOnClass(HealthIndicator.class)
@ConditionalOnBean(HealthCheck.class)
@ConditionalOnProperty(name = "management.health.handfast.enabled", matchIfMissing = true)
public class HandfastHealthAutoConfiguration {
    @Bean
    @ConditionalOnMissingBean(name = "handfastHealthIndicator")
    HealthIndicator handfastHealthIndicator(HealthCheck check) {
        return () -> check.problem().map(text -> Health.down().withDetail("error", text)).orElseGet(Health::up).build();
    }
}
