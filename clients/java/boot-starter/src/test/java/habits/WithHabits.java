package habits;

import static org.junit.jupiter.api.Assertions.assertEquals;

import handfast.junit.HandfastFixture;
import java.util.List;
import org.junit.jupiter.api.extension.ExtendWith;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.SpringBootTest;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.boot.test.system.OutputCaptureExtension;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import shop.WithPostgres;

/** The base of the tests that share a context of {@link Habits}. Without auto-commit, a stray marker row is lost. */
@SpringBootTest(classes = Habits.class, properties = {"handfast.definitions=classpath:habits.toml",
    "spring.jms.listener.max-concurrency=3", "spring.datasource.hikari.auto-commit=false"})
@ExtendWith(OutputCaptureExtension.class)
abstract class WithHabits extends WithPostgres {
    @Autowired HandfastFixture handfast;
    @Autowired JdbcTemplate jdbc;
    @Autowired JmsTemplate jms;
    @Autowired PlatformTransactionManager manager;

    /** Sends first, so that a refused row has something to undo. */
    void book(String order) {
        jms.convertAndSend("shipments", order);
        jdbc.update("insert into booking values (?)", order);
    }

    void in(Propagation propagation, Runnable work) {
        TransactionTemplate service = new TransactionTemplate(manager);
        service.setPropagationBehavior(propagation.value());
        service.executeWithoutResult(status -> work.run());
    }

    void deliver(String queue, Runnable listener) throws Exception {
        Habits.habit = order -> listener.run();
        jms.convertAndSend(queue, "lamp");
        handfast.drain();
    }

    void shipAfterCompletion(String text) {
        TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
            @Override
            public void afterCompletion(int status) {
                jms.convertAndSend("shipments", text + (status == STATUS_COMMITTED ? " committed" : " rolled back"));
            }
        });
    }

    static void assertWarnings(int count, CapturedOutput log, String words) {
        assertEquals(count, log.getAll().lines().filter(line -> line.contains("WARN") && line.contains(words)).count());
    }

    void assertBooked(String... orders) throws Exception {
        assertEquals(List.of(List.of(orders), List.of(orders)),
            List.of(DATABASE.bookings(), handfast.texts("shipments")));
    }
}
