package handfast.spring;

import com.zaxxer.hikari.HikariDataSource;
import handfast.jms.HandfastConnectionFactory;
import jakarta.jms.ConnectionFactory;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import jakarta.persistence.PersistenceContext;
import jakarta.persistence.PostUpdate;
import javax.sql.DataSource;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.jms.annotation.EnableJms;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.config.DefaultJmsListenerContainerFactory;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.messaging.handler.annotation.SendTo;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.EnableTransactionManagement;
import org.springframework.transaction.annotation.Transactional;

/** An application with JPA and HikariCP. The JMS guide quotes its container factory. */
@Configuration(proxyBeanMethods = false)
@EnableJms
@EnableTransactionManagement
class Shop {
    @Entity(name = "booking")
    static class Booking {
        @Id
        private String body;

        Booking() { }

        Booking(String body) {
            this.body = body;
        }
    }

    @Entity(name = "note")
    static class Note {
        @Id
        private int id;
        private String body;
        private transient Runnable listener;

        void edit(String text, Runnable onUpdate) {
            body = text;
            listener = onUpdate;
        }

        @PostUpdate
        void updated() {
            listener.run();
        }
    }

    static class Orders {
        @PersistenceContext
        private EntityManager entities;

        @JmsListener(destination = "orders")
        @SendTo("shipments")
        @Transactional
        public String book(String order) {
            entities.persist(new Booking(order));
            return order;
        }
    }

    @Bean
    DefaultJmsListenerContainerFactory jmsListenerContainerFactory(
            ConnectionFactory jms, PlatformTransactionManager transactionManager, DataSource dataSource) {
        return new HandfastListenerContainerFactory(jms, "shop", transactionManager, dataSource);
    }

    @Bean
    ConnectionFactory jms(@Value("${handfast.url}") String url) {
        return new HandfastConnectionFactory(url);
    }

    @Bean
    JmsTemplate jmsTemplate(ConnectionFactory jms) {
        return new JmsTemplate(jms);
    }

    @Bean
    HikariDataSource dataSource(@Value("${jdbc.url}") String url) {
        HikariDataSource pool = new HikariDataSource();
        pool.setJdbcUrl(url);
        pool.setMinimumIdle(1);
        return pool;
    }

    @Bean
    LocalContainerEntityManagerFactoryBean entityManagerFactory(DataSource dataSource) {
        LocalContainerEntityManagerFactoryBean factory = new LocalContainerEntityManagerFactoryBean();
        factory.setDataSource(dataSource);
        factory.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
        factory.setManagedTypes(PersistenceManagedTypes.of(Booking.class.getName(), Note.class.getName()));
        return factory;
    }

    @Bean
    PlatformTransactionManager transactionManager(EntityManagerFactory entityManagerFactory) {
        return ObservedManagers.observe(new JpaTransactionManager(entityManagerFactory));
    }
}
