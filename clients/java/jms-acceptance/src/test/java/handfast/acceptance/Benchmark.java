package handfast.acceptance;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.arjuna.ats.arjuna.common.ObjectStoreEnvironmentBean;
import com.arjuna.ats.arjuna.common.arjPropertyManager;
import com.arjuna.common.internal.util.propertyservice.BeanPopulator;
import handfast.Handfast;
import handfast.TestDatabase;
import handfast.TestServer;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.ResultSet;
import java.sql.Statement;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Deque;
import java.util.List;
import java.util.Locale;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.LongAdder;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

/**
 * Runs one JMS program against Handfast and ActiveMQ Artemis in turn, and prints the median rates. It runs only if it
 * is named with {@code -Dtest=Benchmark}. The system properties {@code seconds} and {@code rounds} set its length.
 */
class Benchmark {
    private static final long MILLIS = 1_000L * Integer.getInteger("seconds", 5);
    private static final int ROUNDS = Integer.getInteger("rounds", 3);
    /** More than Artemis prefetches for a consumer, so that no session starves. */
    private static final int BACKLOG_PER_SESSION = 1_200;

    private record Row(String name, Jobs.Job ours, Jobs.Job theirs, boolean receives, boolean inserts) {}

    @TempDir
    private Path directory;
    private Statement sql;
    private int queues;

    @Test
    void compare() throws Exception {
        arjPropertyManager.getCoreEnvironmentBean().setNodeIdentifier("benchmark");
        arjPropertyManager.getCoordinatorEnvironmentBean().setTransactionStatusManagerEnable(false);
        for (String store : Arrays.asList(null, "communicationStore", "stateStore")) {
            BeanPopulator.getNamedInstance(ObjectStoreEnvironmentBean.class, store)
                    .setObjectStoreDir(directory.resolve("narayana").toString());
        }
        ArtemisBroker artemis = new ArtemisBroker(directory.resolve("artemis"));
        try (TestServer server = new TestServer(directory); TestDatabase postgres = TestDatabase.postgres();
                Connection database = postgres.connect()) {
            Handfast client = server.client();
            sql = database.createStatement();
            sql.execute("create table payload (body bytea not null)");
            server.addResource("ledger", "--database", postgres.url());
            Jobs jobs = new Jobs(client, postgres, com.arjuna.ats.jta.TransactionManager.transactionManager());
            System.out.println(artemis + "\n\n| Job | Sessions | Handfast | Artemis | Ratio |\n|---|---|---|---|---|");
            for (Row row : List.of(new Row("Persistent send", jobs::send, jobs::send, false, false),
                    new Row("Transacted receive and send", jobs::transacted, jobs::transacted, true, false),
                    new Row("XA: receive, insert, send", jobs::xa, jobs::xa, true, true),
                    new Row("Native `join`, beside Artemis' XA", jobs::join, jobs::xa, true, true))) {
                for (int sessions : new int[] {1, 16}) {
                    print(row, sessions, new HandfastBroker(client, server.url()), artemis);
                }
            }
        } finally {
            artemis.stop();
        }
    }

    private void print(Row row, int sessions, Broker handfast, Broker artemis) throws Exception {
        double[] ours = new double[ROUNDS];
        double[] theirs = new double[ROUNDS];
        for (int round = 0; round < ROUNDS; round++) {
            ours[round] = rate(row, row.ours(), handfast, sessions);
            theirs[round] = rate(row, row.theirs(), artemis, sessions);
        }
        Arrays.sort(ours);
        Arrays.sort(theirs);
        int median = ROUNDS / 2;
        System.out.printf(Locale.ROOT, "| %s | %d | %,.0f/s | %,.0f/s | %.2f |%n",
                row.name(), sessions, ours[median], theirs[median], ours[median] / theirs[median]);
    }

    /** Returns messages per second, after a warm-up of half the measured time. */
    private double rate(Row row, Jobs.Job job, Broker broker, int sessions) throws Exception {
        String queue = "benchmark-" + ++queues;
        broker.createQueue(queue);
        Jobs.fill(broker, queue, row.receives() ? sessions * BACKLOG_PER_SESSION : 0);
        sql.execute("truncate payload");
        Deque<AutoCloseable> opened = new ArrayDeque<>();
        ExecutorService threads = Executors.newFixedThreadPool(sessions);
        try {
            List<Jobs.Step> steps = new ArrayList<>();
            while (steps.size() < sessions) {
                steps.add(job.open(broker, queue, opened));
            }
            LongAdder done = new LongAdder();
            double rate = measure(steps, threads, done);
            try (ResultSet rows = sql.executeQuery("select count(*) from payload")) {
                assertTrue(rows.next());
                assertEquals(row.inserts() ? done.sum() : 0, rows.getLong(1), "rows");
            }
            return rate;
        } finally {
            threads.shutdownNow();
            for (AutoCloseable resource : opened) {
                resource.close();
            }
            broker.deleteQueue(queue);
        }
    }

    private static double measure(List<Jobs.Step> steps, ExecutorService threads, LongAdder done) throws Exception {
        AtomicBoolean stopped = new AtomicBoolean();
        List<Future<Object>> running = steps.stream().map(step -> threads.submit(() -> {
            while (!stopped.get()) {
                step.run();
                done.increment();
            }
            return null;
        })).toList();
        Thread.sleep(MILLIS / 2);
        long before = done.sum();
        long start = System.nanoTime();
        Thread.sleep(MILLIS);
        double rate = (done.sum() - before) * 1e9 / (System.nanoTime() - start);
        stopped.set(true);
        for (Future<Object> session : running) {
            session.get();
        }
        return rate;
    }
}
