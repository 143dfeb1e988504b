package habits;

import static org.junit.jupiter.api.Assertions.assertDoesNotThrow;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import handfast.Child;
import handfast.Received;
import handfast.RejectException;
import java.sql.Statement;
import java.util.List;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.transaction.TransactionTimedOutException;
import org.springframework.transaction.UnexpectedRollbackException;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.support.TransactionTemplate;

/** The transactions of services that a listener calls, with a JPA manager. */
class ServiceTest extends WithHabits {
    private void catchFailureOf(Runnable service) {
        assertThrows(ArithmeticException.class, () -> in(Propagation.REQUIRED, () -> {
            service.run();
            throw new ArithmeticException("no funds");
        }));
    }

    private void bookIsolation(Isolation level) {
        TransactionTemplate service = new TransactionTemplate(manager);
        service.setIsolationLevel(level.value());
        service.executeWithoutResult(status -> book(jdbc.queryForObject("show transaction_isolation", String.class)));
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void failedServicesUndoTheirRowsAndSendsAndTheNextHasItsIsolation(boolean transacted) throws Exception {
        jms = new JmsTemplate(jms.getConnectionFactory());
        jms.setSessionTransacted(transacted);
        deliver("orders", () -> {
            catchFailureOf(() -> book("undone"));
            assertThrows(DataAccessException.class, () -> in(Propagation.REQUIRED, () -> book("bad")));
            bookIsolation(Isolation.SERIALIZABLE);
        });
        assertBooked("serializable");
    }

    @Test
    void aFailedServiceEndsOnlyItsOwnCallbacksAndSends() throws Exception {
        deliver("orders", () -> {
            jms.convertAndSend("shipments", "before");
            shipAfterCompletion("listener");
            catchFailureOf(() -> {
                book("undone");
                shipAfterCompletion("service");
            });
        });
        assertEquals(List.of("service rolled back", "before", "listener committed"), handfast.texts("shipments"));
    }

    @Test
    void theWorkAfterACaughtFailureIsStillAtomic() throws Exception {
        deliver("orders", () -> {
            catchFailureOf(() -> book("undone"));
            in(Propagation.REQUIRED, () -> book("declined"));
            throw new RejectException("unknown customer");
        });
        assertBooked();
    }

    @Test
    void aServiceThatCatchesAnInnerFailureDoesNotSeemToCommit() throws Exception {
        deliver("orders", () -> {
            assertThrows(UnexpectedRollbackException.class,
                () -> in(Propagation.REQUIRED, () -> catchFailureOf(() -> book("undone"))));
            book("declined");
        });
        assertBooked("declined");
    }

    @Test
    void aFailureAfterOtherWorkRollsBackEverything() throws Exception {
        assertFails("the failure of habits.WithHabits.in rolls back the whole delivery", () -> deliver("orders", () -> {
            book("first");
            catchFailureOf(() -> book("second"));
        }));
        assertBooked();
    }

    @Test
    void aFailedServiceUndoesASendThatHasReachedTheServer() throws Exception {
        JmsTemplate delayed = new JmsTemplate(jms.getConnectionFactory());
        delayed.setDeliveryDelay(1);
        deliver("orders", () -> {
            jms.convertAndSend("shipments", "before");
            catchFailureOf(() -> delayed.convertAndSend("shipments", "undone"));
            book("declined");
        });
        assertEquals(List.of(List.of("declined"), List.of("before", "declined")),
            List.of(DATABASE.bookings(), handfast.texts("shipments")));
    }

    @Test
    void aServiceThatLosesItsConnectionCountsNoFailure() throws Exception {
        assertThrows(DataAccessException.class, () -> deliver("orders",
            () -> in(Propagation.REQUIRED, () -> jdbc.execute("select pg_terminate_backend(pg_backend_pid())"))));
        Child.eventually("the message is back", () -> !handfast.messages("orders").isEmpty());
        Received order = handfast.messages("orders").get(0);
        assertEquals(List.of(0, 0), List.of(order.attempts(), order.abandoned()));
    }

    @Test
    void aServiceGetsAtLeastItsIsolationLevelOrFailsTheDelivery() throws Exception {
        deliver("payments", () -> List.of(Isolation.REPEATABLE_READ, Isolation.DEFAULT).forEach(this::bookIsolation));
        deliver("orders", () -> List.of(Isolation.REPEATABLE_READ, Isolation.DEFAULT).forEach(this::bookIsolation));
        assertFails("bookIsolation is refused", () -> deliver("orders", () -> {
            jdbc.execute("select 1");
            assertThrows(RuntimeException.class, () -> bookIsolation(Isolation.SERIALIZABLE));
        }));
        Habits.habit = order -> List.of(Isolation.READ_UNCOMMITTED, Isolation.DEFAULT).forEach(this::bookIsolation);
        assertFails("lower isolation level", handfast::drain);
        assertBooked("repeatable read", "repeatable read", "repeatable read", "repeatable read");
    }

    private synchronized void inMethod(Runnable work) {
        work.run();
    }

    private void under(String lock, Runnable work) {
        Lock explicit = new ReentrantLock();
        if ("block".equals(lock)) {
            synchronized (this) {
                work.run();
            }
        } else if ("Lock".equals(lock)) {
            explicit.lock();
            try {
                work.run();
            } finally {
                explicit.unlock();
            }
        } else if ("method".equals(lock)) {
            inMethod(work);
        } else {
            work.run();
        }
    }

    @ParameterizedTest
    @CsvSource({"method, true", "block, true", "Lock, true", "block, false"})
    void aLockThatWouldEndBeforeTheCommitFailsTheDelivery(String lock, boolean hasService) throws Exception {
        Runnable write = hasService ? () -> in(Propagation.REQUIRED, () -> book("lost")) : () -> book("lost");
        assertFails("the lock at habits.ServiceTest.",
            () -> deliver("orders", () -> assertThrows(RuntimeException.class, () -> under(lock, write))));
        assertBooked();
    }

    @Test
    void aLockThatLosesNoUpdateIsAllowed() throws Exception {
        TransactionTemplate reader = new TransactionTemplate(manager);
        reader.setReadOnly(true);
        // The interceptor's lock encloses the commit.
        Habits.interceptor = (message, invocation) -> inMethod(() -> assertDoesNotThrow(invocation::proceed));
        try {
            deliver("orders", () -> {
                inMethod(() -> reader.executeWithoutResult(status -> jdbc.execute("select 1")));
                in(Propagation.REQUIRED, () -> inMethod(() -> book("inside")));
                under("no lock", () -> book("beside"));
            });
        } finally {
            Habits.interceptor = Habits.logging();
        }
        deliver("payments", () -> inMethod(() -> in(Propagation.REQUIRED, () -> book("plain"))));
        assertEquals(List.of("inside", "beside", "plain"), handfast.texts("shipments"));
    }

    @Test
    void aCaughtErrorOfTheDatabaseIsReportedWithItsRemedy(CapturedOutput log) throws Exception {
        assertThrows(RuntimeException.class,
            () -> deliver("orders", () -> assertThrows(DataAccessException.class, () -> book("bad"))));
        assertBooked();
        assertWarnings(1, log, "habits.Habits.text runs in one transaction: it or a service has caught an error");
    }

    @Test
    void aTimeoutLastsAsLongAsItsService() throws Exception {
        TransactionTemplate service = new TransactionTemplate(manager);
        service.setTimeout(0);
        deliver("orders", () -> {
            assertThrows(TransactionTimedOutException.class, () -> service.executeWithoutResult(status -> book("no")));
            service.executeWithoutResult(status -> { });
            JdbcTemplate limited = new JdbcTemplate(jdbc.getDataSource());
            limited.setQueryTimeout(7);
            assertEquals(7, limited.<Integer>execute((Statement statement) -> statement.getQueryTimeout()));
            book("lamp");
        });
        assertBooked("lamp");
    }

    @Test
    void theServicesOfATransactionalListenerJoinAsUsual() throws Exception {
        assertThrows(UnexpectedRollbackException.class, () -> deliver("payments", () -> {
            catchFailureOf(() -> { });
            book("declined");
        }));
        assertBooked();
    }

    @Test
    void theServicesOfAListenerThatOptsOutCommitWithEachDelivery() throws Exception {
        assertThrows(IllegalStateException.class, () -> deliver("imports", () -> {
            in(Propagation.REQUIRED, () -> book("first"));
            throw new IllegalStateException("not yet");
        }));
        Habits.habit = order -> bookIsolation(Isolation.SERIALIZABLE);
        handfast.drain();
        assertBooked("first", "serializable");
        assertEquals(List.of(), handfast.texts("imports"));
    }
}
