package handfast.acceptance;

import static java.nio.charset.StandardCharsets.UTF_8;

import handfast.Handfast;
import handfast.TestDatabase;
import handfast.Transaction;
import jakarta.jms.BytesMessage;
import jakarta.jms.Connection;
import jakarta.jms.JMSContext;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.MessageConsumer;
import jakarta.jms.MessageProducer;
import jakarta.jms.Queue;
import jakarta.jms.Session;
import jakarta.jms.XAConnection;
import jakarta.jms.XAConnectionFactory;
import jakarta.jms.XASession;
import jakarta.transaction.TransactionManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Deque;
import java.util.Objects;
import org.postgresql.xa.PGXADataSource;

/**
 * The jobs of the benchmark. Those that receive send the message back to the end of its queue, so the backlog stays the
 * same. Each session has connections of its own.
 */
record Jobs(Handfast client, TestDatabase postgres, TransactionManager manager) {
    /** One session. It adds what has to be closed to {@code opened}. */
    interface Job {
        Step open(Broker broker, String queue, Deque<AutoCloseable> opened) throws Exception;
    }

    /** Handles one message. */
    interface Step {
        void run() throws Exception;
    }

    private static final String BODY = "x".repeat(1_024);
    private static final String INSERT = "insert into payload (body) values (?)";
    private static final long WAIT = 30_000;

    static void fill(Broker broker, String queue, int count) {
        try (JMSContext context = broker.factory().createContext(JMSContext.SESSION_TRANSACTED)) {
            Queue destination = context.createQueue(queue);
            for (int sent = 1; sent <= count; sent++) {
                context.createProducer().send(destination, BODY.getBytes(UTF_8));
                if (sent % 500 == 0 || sent == count) {
                    context.commit();
                }
            }
        }
    }

    private static <T extends AutoCloseable> T keep(T resource, Deque<AutoCloseable> opened) {
        opened.push(resource);
        return resource;
    }

    /** Bytes have the same size everywhere, while Artemis stores text with two bytes for each character. */
    private static Message message(Session session, byte[] body) throws JMSException {
        BytesMessage message = session.createBytesMessage();
        message.writeBytes(body);
        return message;
    }

    private static byte[] receive(MessageConsumer consumer) throws JMSException {
        return Objects.requireNonNull(consumer.receive(WAIT), "the queue is empty").getBody(byte[].class);
    }

    private static void insert(PreparedStatement insert, byte[] body) throws SQLException {
        insert.setBytes(1, body);
        insert.executeUpdate();
    }

    Step send(Broker broker, String queue, Deque<AutoCloseable> opened) throws JMSException {
        Session session = keep(broker.factory().createConnection(), opened).createSession();
        MessageProducer producer = session.createProducer(session.createQueue(queue));
        byte[] body = BODY.getBytes(UTF_8);
        return () -> producer.send(message(session, body));
    }

    Step transacted(Broker broker, String queue, Deque<AutoCloseable> opened) throws JMSException {
        Connection connection = keep(broker.factory().createConnection(), opened);
        Session session = connection.createSession(Session.SESSION_TRANSACTED);
        MessageConsumer consumer = session.createConsumer(session.createQueue(queue));
        MessageProducer producer = session.createProducer(session.createQueue(queue));
        connection.start();
        return () -> {
            producer.send(message(session, receive(consumer)));
            session.commit();
        };
    }

    Step xa(Broker broker, String queue, Deque<AutoCloseable> opened) throws JMSException, SQLException {
        XAConnection connection = keep(((XAConnectionFactory) broker.factory()).createXAConnection(), opened);
        XASession session = connection.createXASession();
        MessageConsumer consumer = session.createConsumer(session.createQueue(queue));
        MessageProducer producer = session.createProducer(session.createQueue(queue));
        connection.start();
        PGXADataSource source = new PGXADataSource();
        source.setUrl(postgres.jdbcUrl());
        javax.sql.XAConnection database = source.getXAConnection();
        opened.push(database::close);
        PreparedStatement insert = database.getConnection().prepareStatement(INSERT);
        return () -> {
            manager.begin();
            manager.getTransaction().enlistResource(session.getXAResource());
            byte[] body = receive(consumer);
            manager.getTransaction().enlistResource(database.getXAResource());
            insert(insert, body);
            producer.send(message(session, body));
            manager.commit();
        };
    }

    /** The work of {@link #xa} with the native API, where Handfast is the coordinator. */
    Step join(Broker broker, String queue, Deque<AutoCloseable> opened) throws SQLException {
        java.sql.Connection database = keep(postgres.connect(), opened);
        return () -> {
            try (Transaction tx = client.begin()) {
                byte[] body = tx.receive(queue, Duration.ofMillis(WAIT)).body();
                try (PreparedStatement insert = tx.join("ledger", database).prepareStatement(INSERT)) {
                    insert(insert, body);
                }
                tx.sendWithCommit(queue, handfast.Message.bytes(body));
                tx.commit();
            }
        };
    }
}
