package handfast.acceptance;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertIterableEquals;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertTrue;

import jakarta.jms.ConnectionFactory;
import jakarta.jms.JMSConsumer;
import jakarta.jms.JMSContext;
import jakarta.jms.Queue;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.stream.LongStream;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jms.annotation.JmsListener;
import org.springframework.jms.config.JmsListenerEndpointRegistry;
import org.springframework.jms.core.JmsTemplate;

/**
 * The application of {@link ListenerBenchmark}. Its listener takes an order, inserts a row, updates a balance, and
 * sends the order on. An order is its number, padded to 100 characters.
 */
@EnableAutoConfiguration
final class OrdersJob {
    static final String ORDERS = "spring-orders";
    static final String SHIPMENTS = "spring-shipments";

    private static final int ACCOUNTS = 10_000;
    private static final int MESSAGES_PER_COMMIT = 500;
    private static final long PATIENCE_MS = 60_000;

    private final JdbcTemplate jdbc;
    private final JmsTemplate jms;
    private final JmsListenerEndpointRegistry listeners;
    private volatile CountDownLatch unhandled;
    private long placed;

    OrdersJob(JdbcTemplate jdbc, JmsTemplate jms, JmsListenerEndpointRegistry listeners) {
        this.jdbc = jdbc;
        this.jms = jms;
        this.listeners = listeners;
    }

    @JmsListener(destination = ORDERS, concurrency = "${listeners}-${listeners}")
    void book(String order) {
        long id = Long.parseLong(order.strip());
        int account = (int) (id % ACCOUNTS);
        jdbc.update("insert into spring_booking values (?, ?)", id, account);
        jdbc.update("update spring_balance set amount = amount + 1 where account = ?", account);
        jms.convertAndSend(SHIPMENTS, order);
        unhandled.countDown();
    }

    void createTables() {
        jdbc.execute("""
            drop table if exists spring_booking, spring_balance;
            create table spring_booking (id bigint primary key, account int);
            create table spring_balance (account int primary key, amount bigint)""");
        jdbc.update("insert into spring_balance select n, 0 from generate_series(0, ?) n", ACCOUNTS - 1);
    }

    /** Fills the queue while the listeners are stopped. */
    void place(ConnectionFactory plain, int count) {
        unhandled = new CountDownLatch(count);
        try (JMSContext context = plain.createContext(JMSContext.SESSION_TRANSACTED)) {
            Queue orders = context.createQueue(ORDERS);
            for (int sent = 1; sent <= count; sent++) {
                context.createProducer().send(orders, "%100s".formatted(placed++));
                if (sent % MESSAGES_PER_COMMIT == 0 || sent == count) {
                    context.commit();
                }
            }
        }
    }

    /** Runs the listeners until the queue is empty, and returns orders a second. */
    double work() throws InterruptedException {
        long count = unhandled.getCount();
        long start = System.nanoTime();
        listeners.getListenerContainers().forEach(container -> container.start());
        for (long left = count; !unhandled.await(PATIENCE_MS, TimeUnit.MILLISECONDS); left = unhandled.getCount()) {
            assertTrue(unhandled.getCount() < left, "the listeners make no progress");
        }
        double rate = count * 1e9 / (System.nanoTime() - start);
        Semaphore stopped = new Semaphore(0);
        listeners.stop(stopped::release);
        stopped.acquire();
        return rate;
    }

    /** Checks that each order has left one row, one update and one shipment. */
    void verify(ConnectionFactory plain, boolean inOrder) {
        assertEquals(placed, jdbc.queryForObject("select count(*) from spring_booking", Long.class), "rows");
        assertEquals(placed, jdbc.queryForObject("select sum(amount) from spring_balance", Long.class), "balances");
        List<Long> shipped = new ArrayList<>();
        try (JMSContext context = plain.createContext(JMSContext.SESSION_TRANSACTED)) {
            JMSConsumer shipments = context.createConsumer(context.createQueue(SHIPMENTS));
            while (shipped.size() < placed) {
                String order = shipments.receiveBody(String.class, PATIENCE_MS);
                assertTrue(order != null, "a shipment is missing");
                shipped.add(Long.valueOf(order.strip()));
                if (shipped.size() % MESSAGES_PER_COMMIT == 0 || shipped.size() == placed) {
                    context.commit();
                }
            }
            assertNull(shipments.receiveNoWait(), "a shipment too many");
            assertNull(context.createConsumer(context.createQueue(ORDERS)).receiveNoWait(), "an order is left");
        }
        assertIterableEquals(
            LongStream.range(0, placed).boxed().toList(), inOrder ? shipped : shipped.stream().sorted().toList());
    }
}
