package handfast.acceptance;

import jakarta.jms.ConnectionFactory;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.ByteBuffer;
import java.nio.channels.FileChannel;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import org.apache.activemq.artemis.api.core.QueueConfiguration;
import org.apache.activemq.artemis.api.core.RoutingType;
import org.apache.activemq.artemis.api.core.SimpleString;
import org.apache.activemq.artemis.core.config.Configuration;
import org.apache.activemq.artemis.core.config.impl.ConfigurationImpl;
import org.apache.activemq.artemis.core.server.embedded.EmbeddedActiveMQ;
import org.apache.activemq.artemis.jms.client.ActiveMQXAConnectionFactory;

/**
 * ActiveMQ Artemis in this process, reached over TCP like Handfast. Every durable send and commit waits for the disk.
 * The journal's buffer timeout is the disk's time for one sync, as {@code artemis create} would tune it.
 */
final class ArtemisBroker implements Broker {
    private static final int PAGE = 4_096;
    private static final int SYNCS = 250;

    private final EmbeddedActiveMQ embedded = new EmbeddedActiveMQ();
    private final Configuration configuration = new ConfigurationImpl();
    private final String url;
    private final ActiveMQXAConnectionFactory factory;

    ArtemisBroker(Path directory) throws Exception {
        try (ServerSocket free = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
            url = "tcp://127.0.0.1:" + free.getLocalPort();
        }
        int timeout = syncNanos(Files.createDirectories(directory).resolve("probe"));
        configuration.setBrokerInstance(directory.toFile());
        configuration.setPersistenceEnabled(true).setJournalDatasync(true).setJournalSyncTransactional(true)
                .setJournalSyncNonTransactional(true).setJournalBufferTimeout_NIO(timeout)
                .setJournalBufferTimeout_AIO(timeout).setJournalPoolFiles(10).setMaxDiskUsage(-1)
                .setSecurityEnabled(false).setJMXManagementEnabled(false).addAcceptorConfiguration("tcp", url);
        embedded.setConfiguration(configuration).start();
        factory = new ActiveMQXAConnectionFactory(url);
    }

    /** Returns the shortest of several rounds, of which the first allocates the file. */
    private static int syncNanos(Path file) throws IOException {
        long best = Long.MAX_VALUE;
        try (FileChannel channel = FileChannel.open(file, StandardOpenOption.CREATE, StandardOpenOption.WRITE)) {
            for (int round = 0; round < 4; round++) {
                long start = System.nanoTime();
                for (int i = 0; i < SYNCS; i++) {
                    channel.write(ByteBuffer.allocate(PAGE), (long) i * PAGE);
                    channel.force(false);
                }
                best = Math.min(best, (System.nanoTime() - start) / SYNCS);
            }
        }
        return Math.toIntExact(best);
    }

    @Override
    public ConnectionFactory factory() {
        return factory;
    }

    @Override
    public void createQueue(String name) throws Exception {
        embedded.getActiveMQServer().createQueue(QueueConfiguration.of(name).setRoutingType(RoutingType.ANYCAST));
    }

    @Override
    public void deleteQueue(String name) throws Exception {
        embedded.getActiveMQServer().destroyQueue(SimpleString.of(name), null, false, true);
    }

    String url() {
        return url;
    }

    void stop() throws Exception {
        factory.close();
        embedded.stop();
    }

    @Override
    public String toString() {
        return "Artemis " + embedded.getActiveMQServer().getVersion().getFullVersion() + ", journal "
                + configuration.getJournalType() + ", buffer timeout " + configuration.getJournalBufferTimeout_NIO()
                + " ns";
    }
}
