package handfast.kills;

import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;

import com.google.gson.JsonElement;
import com.google.gson.JsonParser;
import handfast.Child;
import handfast.Message;
import handfast.Producer;
import handfast.QueueInfo;
import handfast.RequestException;
import handfast.SendOptions;
import handfast.TestDatabase;
import handfast.TestServer;
import java.io.IOException;
import java.io.InputStream;
import java.net.URI;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.stream.IntStream;
import javax.transaction.xa.XAResource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.EnabledIfEnvironmentVariable;
import org.junit.jupiter.api.io.CleanupMode;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/**
 * Kills applications, servers and databases under load. Each order must end as one row and one shipment, with nothing
 * prepared or locked. {@code HANDFAST_KILLS}, {@code HANDFAST_ORDERS} and {@code HANDFAST_SEED} set the size and order.
 */
@EnabledIfEnvironmentVariable(named = "HANDFAST_NIGHTLY", matches = ".+")
class KillsTest {
    private static final int KILLS = setting("HANDFAST_KILLS", 200);
    private static final int ORDERS = setting("HANDFAST_ORDERS", 10_000);
    private static final Path CHECKOUT = Path.of("../../..").toAbsolutePath().normalize();
    private static final long DRAINED_WITHIN = 600_000;

    /** Kills one party, and starts it again. */
    private interface Victim {
        void crash() throws Exception;
    }

    private final int seed = setting("HANDFAST_SEED", new Random().nextInt(Integer.MAX_VALUE));
    private final Random random = new Random(seed);
    @TempDir(cleanup = CleanupMode.ON_SUCCESS)
    private Path directory;

    private static int setting(String name, int otherwise) {
        return System.getenv(name) == null ? otherwise : Integer.parseInt(System.getenv(name));
    }

    private Child program(String name, String url, String readyText, List<String> command) {
        return new Child(directory.resolve(name + ".log"), readyText,
            Map.of("HANDFAST_SERVER", url, "PYTHONPATH", CHECKOUT + "/clients/python/src"), command);
    }

    private Child worker(String kind, String url, TestDatabase database) {
        return program("worker", url, "working", Child.java(ManagedWorker.class, kind, database.jdbcUrl()));
    }

    @ParameterizedTest
    @ValueSource(strings = {"narayana", "atomikos", "bitronix"})
    void aManagerRecovers(String kind) throws Exception {
        try (TestServer server = new TestServer(directory); TestDatabase database = TestDatabase.postgres();
                Child worker = worker(kind, server.url(), database)) {
            run(server, database, worker, KILLS, ORDERS, worker::restart, server.child()::restart, database::crash);
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"narayana", "atomikos", "bitronix"})
    void aManagerOutlastsFailovers(String kind) throws Exception {
        try (TestServer a = new TestServer(directory, "--member-name", "a");
                TestServer b = new TestServer(directory, "--member-name", "b", "--join", a.url());
                TestServer c = new TestServer(directory, "--member-name", "c", "--join", a.url());
                TestDatabase database = TestDatabase.postgres(); Child worker = worker(kind, a.url(), database)) {
            List<TestServer> members = List.of(a, b, c);
            leader(members);
            run(a, database, worker, Math.max(1, KILLS / 20), ORDERS / 10, () -> {
                TestServer old = leader(members);
                TestServer other = members.get((members.indexOf(old) + 1) % members.size());
                old.child().close();
                Child.eventually("another member leads", () -> count(other, "orders") >= 0);
                old.child().start();
            });
        }
    }

    /** Waits until one member may fail. */
    private static TestServer leader(List<TestServer> members) throws Exception {
        Map<String, String> roles = new HashMap<>();
        Child.eventually("the cluster is whole", () -> {
            roles.clear();
            try {
                String listed = members.get(0).run("member", "list", "--output", "json");
                JsonParser.parseString(listed).getAsJsonArray().asList().stream().map(JsonElement::getAsJsonObject)
                    .filter(each -> "ok".equals(each.get("state").getAsString()))
                    .forEach(each -> roles.put(each.get("url").getAsString(), each.get("role").getAsString()));
            } catch (IOException noLeader) {
                return false;
            }
            return roles.values().stream().sorted().toList().equals(List.of("follower", "follower", "leader"));
        });
        return members.stream().filter(each -> "leader".equals(roles.get(each.url()))).findAny().orElseThrow();
    }

    @Test
    @EnabledIfEnvironmentVariable(named = "HANDFAST_MYSQL", matches = ".+")
    void pythonOwnsJavaDependsAndAServiceTakesPart() throws Exception {
        String stockPort = Integer.toString(Child.freePort());
        String port = Integer.toString(Child.freePort());
        String stockUrl = "http://127.0.0.1:" + stockPort;
        try (TestServer server = new TestServer(directory); TestDatabase database = TestDatabase.mysql();
                Child stock = program("stock", server.url(), "listening", List.of(
                    "python3", CHECKOUT + "/examples/participant/stock.py", "--port", stockPort, "--data", "stock.db"));
                Child dependent = program("dependent", server.url(), "working",
                    Child.java(Dependent.class, port, database.jdbcUrl()));
                Child owner = program("owner", server.url(), "working", List.of("python3", "-B",
                    Path.of("src/test/python/owner.py").toAbsolutePath().toString(),
                    "http://127.0.0.1:" + port, stockUrl))) {
            stock.start();
            dependent.start();
            server.addResource("stock", "--participant", stockUrl);
            server.addResource("ledger", "--database", database.url(), "--two-phase");
            run(server, database, owner, KILLS, ORDERS,
                owner::restart, dependent::restart, stock::restart, server.child()::restart, database::crash);
            Child.eventually("the participant has no prepared branch", () -> get(stockUrl + "/branches").isEmpty());
            assertEachOnce("reservations", ORDERS, get(stockUrl + "/reserved"));
        }
    }

    private static List<String> get(String url) throws IOException {
        try (InputStream body = URI.create(url).toURL().openStream()) {
            return JsonParser.parseString(new String(body.readAllBytes(), UTF_8)).getAsJsonArray().asList().stream()
                .map(JsonElement::getAsString).toList();
        }
    }

    /** Sends the orders in as many parts as there are kills, and kills while each part is being worked on. */
    private void run(TestServer server, TestDatabase database, Child worker, int kills, int orders, Victim... victims)
            throws Exception {
        System.out.println(kills + " kills, " + orders + " orders, HANDFAST_SEED=" + seed + ", logs in " + directory);
        server.client().createQueue("orders", Map.of("max-abandoned", "1000000", "retry", "100ms"));
        server.client().createQueue("shipments");
        worker.start();
        Producer producer = server.client().producer("orders");
        for (int kill = 1; kill <= kills; kill++) {
            List<Message> part = IntStream.range((int) producer.next(), (int) ((long) orders * kill / kills))
                .mapToObj(number -> Message.text(Integer.toString(number))).toList();
            long target = count(server, "shipments") + 1 + random.nextInt(Math.max(1, part.size() / 2));
            for (int at = 0; at < part.size(); at += 1_000) {
                producer.send("orders", part.subList(at, Math.min(part.size(), at + 1_000)), SendOptions.DEFAULT);
            }
            Child.eventually("the work goes on before kill " + kill, () -> count(server, "shipments") >= target);
            victims[(seed + kill) % victims.length].crash();
            if (random.nextInt(4) == 0) {
                // A second party fails before the first has recovered.
                victims[random.nextInt(victims.length)].crash();
            }
        }
        Child.within(DRAINED_WITHIN, () -> count(server, "orders") == 0 && database.prepared().isEmpty()
            && server.client().xaSession().getXAResource().recover(XAResource.TMSTARTRSCAN).length == 0);
        assertEquals(List.of(), database.prepared());
        assertEquals("[]", server.run("transaction", "list", "--in-doubt", "--output", "json").strip());
        assertEquals(List.of(), server.texts("orders"));
        assertEachOnce("rows", orders, database.bookings());
        assertEachOnce("shipments", orders, server.texts("shipments"));
    }

    /** Returns the number of messages, or -1 while the server is away. */
    private static long count(TestServer server, String queue) {
        try {
            QueueInfo info = server.client().queue(queue);
            return info.messages() + info.scheduled();
        } catch (RequestException away) {
            return -1;
        }
    }

    private static void assertEachOnce(String what, int orders, List<String> found) {
        Map<String, Integer> surplus = new HashMap<>();
        found.forEach(each -> surplus.merge(each, 1, Integer::sum));
        IntStream.range(0, orders).forEach(number -> surplus.merge(Integer.toString(number), -1, Integer::sum));
        surplus.values().removeIf(count -> count == 0);
        assertEquals(Map.of(), surplus, "orders with too many or too few " + what);
    }
}
