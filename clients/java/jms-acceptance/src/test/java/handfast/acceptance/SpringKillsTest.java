package handfast.acceptance;

import static handfast.acceptance.OrdersApplication.BAD_ORDER;
import static org.junit.jupiter.api.Assertions.assertEquals;

import handfast.Child;
import handfast.Handfast;
import handfast.Message;
import handfast.QueueInfo;
import handfast.TestDatabase;
import handfast.TestServer;
import handfast.Transaction;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.stream.IntStream;
import javax.transaction.xa.XAResource;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/**
 * Kills a Spring Boot application under Narayana while it books orders, and audits the result after Narayana's own
 * recovery. The system properties {@code kills} and {@code orders} set the size.
 */
class SpringKillsTest {
    private static final int KILLS = Integer.getInteger("kills", 30);
    private static final int ORDERS = Integer.getInteger("orders", 10_000);
    /** It allows for the timeout of a branch that had ended, but was not prepared, at a kill. */
    private static final long PATIENCE_MS = 600_000;

    @TempDir
    private Path directory;

    @ParameterizedTest(name = "pooled: {0}")
    @ValueSource(booleans = {false, true})
    void eachOrderIsOneRowAndOneShipment(boolean pooled) throws Exception {
        try (TestServer server = new TestServer(directory); TestDatabase postgres = TestDatabase.postgres();
                Child application = application(server, postgres, pooled)) {
            Handfast client = server.client();
            client.createQueue("orders", Map.of("max-abandoned", "5"));
            client.createQueue("shipments");
            List<String> orders = IntStream.range(0, ORDERS).mapToObj(Integer::toString).toList();
            try (Transaction fill = client.begin()) {
                orders.forEach(order -> fill.sendWithCommit("orders", Message.text(order)));
                fill.commit();
            }
            application.start();
            for (int kill = 1; kill <= KILLS; kill++) {
                // A kill counts against the orders in progress, so each run has to get beyond those of the last.
                long step = ORDERS / (2L * KILLS);
                long goal = Math.min(client.queue("shipments").messages() + step, ORDERS - 1);
                await(() -> client.queue("shipments").messages() >= goal);
                application.restart();
            }
            await(() -> {
                QueueInfo left = client.queue("orders");
                return left.messages() + left.scheduled() == 0 && postgres.prepared().isEmpty()
                        && client.xaSession().getXAResource().recover(XAResource.TMSTARTRSCAN).length == 0;
            });
            List<String> good = sorted(orders.stream().filter(order -> !order.equals(BAD_ORDER)).toList());
            assertEquals(good, sorted(postgres.bookings()));
            assertEquals(good, sorted(server.texts("shipments")));
            assertEquals(List.of(BAD_ORDER), server.texts("dead-letter"));
        }
    }

    private Child application(TestServer server, TestDatabase postgres, boolean pooled) {
        List<String> command = new ArrayList<>(Child.java(OrdersApplication.class,
                "--handfast.url=" + server.url(), "--spring.datasource.url=" + postgres.jdbcUrl(),
                "--narayana.node-identifier=shop", "--narayana.log-dir=" + directory.resolve("narayana"),
                "--narayana.periodic-recovery-period=2", "--narayana.recovery-backoff-period=1",
                "--narayana.messaginghub.enabled=" + pooled, "--narayana.transactional-driver.pool.enabled=" + pooled));
        command.add(1, "-DJTAEnvironmentBean.orphanSafetyInterval=2000");
        return new Child(directory.resolve("application.log"), "Spring Boot", Map.of(), command);
    }

    private void await(Callable<Boolean> condition) throws Exception {
        if (!Child.within(PATIENCE_MS, condition)) {
            throw new AssertionError("no progress:\n" + Files.readString(directory.resolve("application.log")));
        }
    }

    private static List<String> sorted(List<String> texts) {
        return texts.stream().sorted().toList();
    }
}
