import static java.nio.charset.StandardCharsets.UTF_8;

import handfast.Acknowledge;
import handfast.BadEncryptionException;
import handfast.BadSignatureException;
import handfast.Blame;
import handfast.ExclusiveReader;
import handfast.Handfast;
import handfast.Message;
import handfast.PeekOptions;
import handfast.PrivateKey;
import handfast.PublicKey;
import handfast.QueueInfo;
import handfast.ReceiveOptions;
import handfast.Received;
import handfast.RefusedException;
import handfast.RolledBackException;
import handfast.SendOptions;
import handfast.Sent;
import handfast.TemporaryQueue;
import handfast.Transaction;
import handfast.TrustedKeys;
import handfast.UndeliveredException;
import handfast.XaSession;
import handfast.jms.HandfastConnectionFactory;
import handfast.jms.HandfastXAConnectionFactory;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.InvalidDestinationRuntimeException;
import jakarta.jms.JMSContext;
import jakarta.jms.Queue;
import jakarta.jms.Session;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collections;
import java.util.Hashtable;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import javax.naming.InitialContext;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;

/** A program that was written against commit e60f778f. It has to go on working, so this file is never changed. */
public class Application {
    static final Duration WAIT = Duration.ofSeconds(30);

    record Branch(int getFormatId, byte[] getGlobalTransactionId, byte[] getBranchQualifier) implements Xid { }

    public static void main(String[] arguments) throws Exception {
        try (Handfast hf = Handfast.connect()) {
            sends(hf);
            orders(hf);
            topics(hf);
            requests(hf);
            signatures(hf);
            shared(hf);
            jmsQueues(hf);
            jmsTopicsAndRequests(hf);
            branches(hf);
        }
    }

    static void print(Object... values) {
        System.out.println(String.join(" ", Arrays.stream(values)
                .map(value -> value instanceof byte[] bytes ? new String(bytes, UTF_8) : String.valueOf(value))
                .toList()));
    }

    static <E extends RuntimeException> E fails(Class<E> kind, Runnable call) {
        try {
            call.run();
        } catch (RuntimeException error) {
            if (kind.isInstance(error)) {
                return kind.cast(error);
            }
            throw error;
        }
        throw new AssertionError("no " + kind.getName() + " was thrown");
    }

    static void sends(Handfast hf) {
        hf.createQueue("invoices", Map.of("max-attempts", "3"));
        Message invoice = Message.text("17").withLabel("new").withPriority(5).withCorrelationId("c")
                .withHeader("shop", "north").withTimeToBeReceived(Duration.ofHours(1));
        Sent first = hf.send("invoices", invoice, SendOptions.DEFAULT.withOnce("invoice-17"));
        Sent again = hf.send("invoices", invoice, SendOptions.DEFAULT.withOnce("invoice-17"));
        print("repeated:", again.repeated(), again.ids().equals(first.ids()));
        Received got = hf.receive(".\\private$\\invoices", WAIT);
        print("received:", got.text(), got.label(), got.priority(), got.correlationId(), got.headers().get("shop"));
        hf.producer("billing").send("invoices", List.of(Message.text("18"), Message.text("19")), SendOptions.DEFAULT);
        String later = hf.send("invoices", Message.text("20").withDelay(Duration.ofHours(1)));
        QueueInfo info = hf.queue("invoices");
        print("queue:", hf.producer("billing").next(), info.messages(), info.scheduled(), info.maxAttempts().orElse(0));
        try (Transaction tx = hf.begin(Duration.ofMinutes(2))) {
            tx.cancel("invoices", later);
            tx.reject(tx.receiveAt("invoices", hf.peek("invoices", PeekOptions.first(2)).get(1).place()), "no amount");
            tx.commit();
        }
        Received letter = hf.receive("dead-letter", WAIT);
        print("dead letter:", letter.text(), letter.deadLetter().queue(), letter.deadLetter().error());
        hf.setQueue("invoices", Map.of("quota-messages", "1"));
        RefusedException full = fails(RefusedException.class, () -> hf.send("invoices", invoice));
        print("full:", full.code() == RefusedException.QUEUE_FULL, full.isRetryable(), full.mayHaveHappened());
        print("purged:", hf.purgeQueue("invoices"));
        hf.send("invoices", Message.bytes("22".getBytes(UTF_8)), SendOptions.DEFAULT.withExpress());
        try (ExclusiveReader reader = hf.openExclusive("invoices", WAIT); Transaction tx = reader.begin()) {
            print("exclusive:", reader.isHeld(), tx.receive("invoices", WAIT).body());
            tx.commit();
        }
        hf.deleteQueue("invoices", true);
        print("deleted:", fails(RefusedException.class, () -> hf.queue("invoices")).code());
    }

    static void orders(Handfast hf) throws SQLException {
        hf.createQueue("orders", Map.of("order", "key", "max-attempts", "1"));
        hf.createQueue("shipments");
        hf.send("orders", List.of(Message.text("bad").withKey("bob"), Message.text("lamp").withKey("ann"),
                Message.text("desk").withKey("ann")), SendOptions.DEFAULT);
        try (Connection shop = DriverManager.getConnection("jdbc:sqlite:shop.db")) {
            print("outcomes:", hf.outcome(book(hf, shop, "ann")).state(), hf.outcome(book(hf, shop, "bob")).state());
            try (var rows = shop.createStatement().executeQuery("select group_concat(body) from booking")) {
                rows.next();
                print("rows:", rows.getString(1));
            }
        }
        print("shipped:", hf.receive("shipments", WAIT).text(), hf.receive("shipments", WAIT).key());
        print("failed:", hf.receive("dead-letter", WAIT).deadLetter().reason());
    }

    static String book(Handfast hf, Connection shop, String key) {
        try (Transaction tx = hf.begin()) {
            List<Received> batch = tx.receiveMany("orders", 10, ReceiveOptions.waiting(WAIT).withKey(key));
            try (var insert = tx.join("ledger", shop).prepareStatement("insert into booking values (?)")) {
                for (Received order : batch) {
                    insert.setString(1, order.text());
                    insert.executeUpdate();
                    tx.sendWithCommit("shipments", order.toMessage());
                }
            } catch (SQLException error) {
                tx.rollback(error);
                return tx.id();
            }
            tx.commit();
            return tx.id();
        }
    }

    static void topics(Handfast hf) {
        hf.createTopic("prices");
        hf.createQueue("acks");
        try (TemporaryQueue mine = hf.createTemporaryQueue()) {
            hf.subscribe("prices", mine.name(), "region=emea");
            hf.subscriptions("prices").forEach(each -> print("subscription:", each.filters(), each.state()));
            hf.sendAndAwaitReached("prices", Message.text("70"), WAIT);
            hf.send("prices",
                    Message.text("71").withHeader("region", "emea").withAcknowledgments("acks", Acknowledge.RECEIVE));
            Received copy = hf.receive(mine.name(), WAIT);
            print("copy:", copy.text(), copy.topic(), hf.receive("acks", WAIT).acknowledgmentClass());
            hf.unsubscribe("prices", mine.name());
        }
    }

    static void requests(Handfast hf) {
        hf.createQueue("quotes");
        var responder = CompletableFuture.runAsync(() -> {
            quote(hf);
            try (Transaction tx = hf.begin()) {
                tx.receive("quotes", WAIT);
                tx.rollback(Blame.REJECT, "no such item");
            }
        });
        print("reply:", hf.request("quotes", Message.text("7"), WAIT).text());
        var failure = fails(UndeliveredException.class, () -> hf.request("quotes", Message.text("8"), WAIT));
        print("request:", failure.acknowledgmentClass());
        responder.join();
    }

    static void quote(Handfast hf) {
        try (Transaction tx = hf.begin()) {
            tx.reply(tx.receive("quotes", WAIT), Message.text("9.90"));
            tx.commit();
        }
    }

    static void signatures(Handfast hf) {
        PrivateKey shop = PrivateKey.read(Path.of("shop.key"));
        TrustedKeys signers = TrustedKeys.read(Path.of("shop.pub"));
        hf.createQueue("salaries", Map.of("recipient", PublicKey.read(Path.of("payroll.pub")).toBase64()));
        hf.send("salaries", Message.text("100").sign(shop).encryptTo(hf.recipient("salaries")));
        try (Transaction tx = hf.begin()) {
            tx.move(tx.receive("salaries", WAIT), "shipments");
            tx.commit();
        }
        Received salary = hf.receive("shipments", WAIT);
        PrivateKey payroll = PrivateKey.read(Path.of("payroll.key"));
        print("signed:", salary.verify(signers, "salaries").name(), salary.decrypt(payroll));
        fails(BadSignatureException.class, () -> salary.verify(signers));
        fails(BadSignatureException.class, () -> hf.verify(salary));
        fails(BadEncryptionException.class, () -> salary.decrypt(shop));
    }

    static void shared(Handfast hf) {
        try (Transaction tx = hf.begin(); Transaction part = hf.joinTransaction(tx.export())) {
            part.send("shipments", Message.text("pick"));
            part.finish();
            print("before the commit:", hf.receive("shipments", Duration.ZERO));
            tx.commit();
        }
        print("shared:", hf.receive("shipments", WAIT).text());
        try (Transaction tx = hf.begin()) {
            tx.export();
            fails(RolledBackException.class, tx::commit);
        }
    }

    static void jmsQueues(Handfast hf) throws Exception {
        var names = new InitialContext(new Hashtable<>(Map.of(
                "java.naming.factory.initial", "handfast.jms.HandfastInitialContextFactory",
                "java.naming.provider.url", System.getenv("HANDFAST_SERVER"),
                "queue.jms/orders", "orders")));
        var orders = (Queue) names.lookup("jms/orders");
        try (var connection = ((ConnectionFactory) names.lookup("ConnectionFactory")).createConnection()) {
            connection.start();
            Session session = connection.createSession(true, Session.SESSION_TRANSACTED);
            var order = session.createMapMessage();
            order.setInt("pieces", 2);
            order.setJMSType("order");
            order.setStringProperty("JMSXGroupID", "ann");
            order.setLongProperty("till", 7);
            session.createProducer(orders).send(order);
            session.commit();
            Received stored = hf.peek("orders", PeekOptions.first(1)).get(0);
            print("JMS stored:", stored.text(), stored.label(), stored.key(), stored.headers().get("till"));
            java.util.Enumeration<?> browsed = session.createBrowser(orders).getEnumeration();
            print("JMS browsed:", Collections.list(browsed).size());
            var consumer = session.createConsumer(orders);
            consumer.receive(WAIT.toMillis());
            session.rollback();
            var again = consumer.receive(WAIT.toMillis());
            print("JMS redelivered:", again.getJMSRedelivered(), again.getIntProperty("JMSXDeliveryCount"),
                    again.getBody(Map.class), again.getObjectProperty("till") instanceof Long);
            session.commit();
        }
    }

    static void jmsTopicsAndRequests(Handfast hf) throws Exception {
        var factory = new HandfastConnectionFactory();
        factory.setClientID("till");
        try (JMSContext context = factory.createContext()) {
            var prices = context.createTopic("prices");
            try (var consumer = context.createDurableConsumer(prices, "emea", "region = 'emea'", false)) {
                context.createProducer().send(prices, "72").setProperty("region", "emea").send(prices, "73");
                print("JMS copy:", consumer.receiveBody(String.class, WAIT.toMillis()),
                        hf.subscriptions("prices").get(0).queue());
            }
            context.unsubscribe("emea");
            fails(InvalidDestinationRuntimeException.class,
                    () -> context.createProducer().send(context.createQueue("missing"), "lost"));

            Queue replies = context.createTemporaryQueue();
            var request = context.createTextMessage("7");
            context.createProducer().setJMSReplyTo(replies).send(context.createQueue("quotes"), request);
            var reply = new CompletableFuture<jakarta.jms.Message>();
            context.createConsumer(replies).setMessageListener(reply::complete);
            quote(hf);
            print("JMS reply:", reply.get().getBody(String.class),
                    reply.get().getJMSCorrelationID().equals(request.getJMSMessageID()));
        }
    }

    static void branches(Handfast hf) throws Exception {
        try (XaSession xa = hf.xaSession(); var jms = new HandfastXAConnectionFactory().createXAContext()) {
            commit(xa.getXAResource(), "send", () -> xa.send("shipments", Message.text("parcel")));
            var consumer = jms.createConsumer(jms.createQueue("shipments"));
            commit(jms.getXAResource(), "receive",
                    () -> print("JMS branch:", consumer.receiveBody(String.class, WAIT.toMillis())));
        }
        print("left:", hf.queue("orders").messages(), hf.queue("shipments").messages());
    }

    static void commit(XAResource resource, String name, Runnable work) throws Exception {
        Xid xid = new Branch(7, name.getBytes(UTF_8), new byte[] {1});
        resource.start(xid, XAResource.TMNOFLAGS);
        work.run();
        resource.end(xid, XAResource.TMSUCCESS);
        int vote = resource.prepare(xid);
        for (Xid found : resource.recover(XAResource.TMSTARTRSCAN | XAResource.TMENDRSCAN)) {
            print("prepared:", vote, found.getGlobalTransactionId());
        }
        resource.commit(xid, false);
    }
}
