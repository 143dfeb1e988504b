package handfast.acceptance;

import handfast.Handfast;
import handfast.TestDatabase;
import handfast.jms.HandfastConnectionFactory;
import jakarta.jms.ConnectionFactory;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayDeque;
import java.util.Arrays;
import java.util.Deque;
import java.util.List;
import org.apache.activemq.artemis.jms.client.ActiveMQXAConnectionFactory;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.boot.jms.XAConnectionFactoryWrapper;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.Environment;
import org.springframework.util.FileSystemUtils;

/**
 * Measures {@link OrdersJob} with the starter, or with Artemis, Narayana and XA, and prints orders a second. The
 * settings of each way are in the Spring profile of its name.
 */
public final class ListenerBenchmark {
    private static final String USAGE = """
        usage: ListenerBenchmark starter|artemis LISTENERS 1 SECONDS
        The batch size is always 1. DATABASE_URL names PostgreSQL, which is registered as shop at HANDFAST_SERVER.""";
    private static final List<String> QUEUES = List.of(OrdersJob.ORDERS, OrdersJob.SHIPMENTS);
    /** The JVM compiles a method after a number of calls, so both ways warm up with the same number of orders. */
    private static final int WARM_UP = Integer.getInteger("warmup", 20_000);
    private static final int ROUNDS = Integer.getInteger("rounds", 3);

    static final class XaBeans {
        @Bean
        ConnectionFactory jms(XAConnectionFactoryWrapper wrapper, Environment settings) throws Exception {
            String url = settings.resolveRequiredPlaceholders("${artemis.url}?${artemis.options}");
            return wrapper.wrapConnectionFactory(new ActiveMQXAConnectionFactory(url));
        }
    }

    private final Deque<AutoCloseable> opened = new ArrayDeque<>();
    private final SpringApplicationBuilder application = new SpringApplicationBuilder(OrdersJob.class);

    private ListenerBenchmark() { }

    public static void main(String[] arguments) throws Exception {
        String database = System.getenv("DATABASE_URL");
        if (database == null || !String.join(" ", arguments).matches("(starter|artemis) [1-9]\\d* 1 \\d*\\.?\\d+")) {
            System.err.println(USAGE);
            System.exit(2);
        }
        double rate = new ListenerBenchmark()
            .run(arguments[0], database, Integer.parseInt(arguments[1]), Double.parseDouble(arguments[3]));
        System.out.println(Math.round(rate));
    }

    private double run(String way, String database, int listeners, double seconds) throws Exception {
        try {
            ConnectionFactory plain = "starter".equals(way) ? useHandfast() : useArtemis();
            ConfigurableApplicationContext context = application.profiles(way).properties(
                "spring.datasource.url=" + TestDatabase.jdbcUrl(database), "spring.main.banner-mode=off",
                "spring.jms.listener.auto-startup=false", "listeners=" + listeners, "connections=" + (listeners + 2))
                .run();
            opened.push(context);
            OrdersJob job = context.getBean(OrdersJob.class);
            job.createTables();
            double rate = measure(job, plain, seconds);
            job.verify(plain, listeners == 1);
            return rate;
        } finally {
            for (AutoCloseable resource : opened) {
                resource.close();
            }
        }
    }

    /** Returns the median of the rounds. Each has as many orders as the one before has handled in this time. */
    private static double measure(OrdersJob job, ConnectionFactory plain, double seconds) throws InterruptedException {
        job.place(plain, WARM_UP);
        double last = job.work();
        double[] rates = new double[ROUNDS];
        for (int round = 0; round < ROUNDS; round++) {
            job.place(plain, (int) Math.ceil(last * seconds));
            last = job.work();
            rates[round] = last;
        }
        Arrays.sort(rates);
        return rates[ROUNDS / 2];
    }

    private ConnectionFactory useHandfast() {
        Handfast client = Handfast.connect();
        opened.push(client);
        for (String queue : QUEUES) {
            client.createQueue(queue);
            opened.push(() -> client.deleteQueue(queue, true));
        }
        return new HandfastConnectionFactory();
    }

    private ConnectionFactory useArtemis() throws Exception {
        // Java ignores TMPDIR, which names the disk of the other benchmarks.
        Path parent = Path.of(System.getenv().getOrDefault("TMPDIR", System.getProperty("java.io.tmpdir")));
        Path directory = Files.createTempDirectory(parent, "handfast-artemis-");
        opened.push(() -> FileSystemUtils.deleteRecursively(directory));
        ArtemisProcess artemis = ArtemisProcess.start(directory, QUEUES);
        opened.push(artemis);
        application.sources(XaBeans.class)
            .properties("artemis.url=" + artemis.url(), "narayana.log-dir=" + directory.resolve("narayana"));
        ActiveMQXAConnectionFactory plain = new ActiveMQXAConnectionFactory(artemis.url());
        opened.push(plain);
        return plain;
    }
}
