package handfast.conformance;

import handfast.Blame;
import handfast.ExclusiveReader;
import handfast.Handfast;
import handfast.Isolation;
import handfast.Message;
import handfast.PrivateKey;
import handfast.Producer;
import handfast.QueueInfo;
import handfast.QueueOperations;
import handfast.ReceiveOptions;
import handfast.Received;
import handfast.Sent;
import handfast.Signer;
import handfast.TemporaryQueue;
import handfast.TestHandler;
import handfast.Transaction;
import handfast.TrustedKeys;
import handfast.UnknownOutcomeException;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.Comparator;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Stream;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;

/** The commands of the driver protocol, and the objects that they have created. */
final class Commands {
    private static final List<String> CAPABILITIES = List.of("postgres", "mysql", "sqlite", "cancellation", "threads",
        "shared-transactions", "joined-savepoints", "serialization");
    private static final Map<String, Object> DONE = Map.of();

    private final Driver driver;
    private final Map<String, Object> objects = Collections.synchronizedMap(new LinkedHashMap<>());
    /** The wrappers of joined connections, by the names of their transaction and resource. */
    private final Map<List<String>, Connection> joined = new ConcurrentHashMap<>();
    private final Map<String, Body> bodies = new ConcurrentHashMap<>();
    /** The connections on which {@code within} has run. */
    private final Set<Object> frameworks = ConcurrentHashMap.newKeySet();
    private final Map<String, Received> received = new ConcurrentHashMap<>();
    private final Map<String, UnknownOutcomeException> inDoubt = new ConcurrentHashMap<>();

    Commands(Driver driver) {
        this.driver = driver;
    }

    Map<String, Object> run(Command command) throws Exception {
        Object target = objects.get(command.text("on"));
        switch (command.text("op")) {
            case "hello" -> {
                return Map.of("client", "java", "capabilities", CAPABILITIES);
            }
            case "copy_error" -> {
                return Values.failure(Values.copy(driver.errorOf(command.number("command"))));
            }
            case "reset" -> reset();
            case "abort" -> driver.abort(command.number("command"));
            case "connect" -> create(command, Handfast.connect(command.text("url")));
            case "open" -> create(command, Values.open(command.text("url")));
            case "close" -> ((AutoCloseable) target).close();
            case "enter" -> enter(target, command);
            case "leave" -> leave(command);
            case "forget" -> {
                objects.remove(command.text("on"));
                System.gc();
            }
            default -> {
                return runOn(target, command);
            }
        }
        return DONE;
    }

    private void enter(Object target, Command command) throws Exception {
        Connection connection = (Connection) objects.get(command.text("connection"));
        frameworks.add(connection);
        Body body = new Body();
        Transaction tx = body.enter(target, command.text("resource"), sql -> {
            if (!"nothing".equals(command.text("execute"))) {
                TestHandler.run(connection, sql);
            }
        });
        String name = command.text(target == tx ? "on" : "name");
        objects.put(name, tx);
        bodies.put(name, body);
    }

    private void leave(Command command) throws Exception {
        Body body = bodies.remove(command.text("on"));
        if (body == null) {
            throw new IllegalStateException("no body is running");
        }
        if (command.has("command")) {
            body.leave((Exception) driver.errorOf(command.number("command")));
        } else {
            body.leave(command.has("text") ? new Body.ApplicationException(command.text("text")) : null);
        }
    }

    private Map<String, Object> runOn(Object target, Command command) throws SQLException, XAException {
        if (target instanceof Handfast client) {
            return command.text("op").startsWith("xa_") ? xa(client, command) : onClient(client, command);
        }
        if (target instanceof Transaction tx) {
            return onTransaction(tx, command);
        }
        if (target instanceof Branch branch) {
            return onBranch(branch, command);
        }
        if (target instanceof Producer producer) {
            return sent(producer.send(command.text("queue"), Values.messages(command), Values.sendOptions(command)));
        }
        if (target instanceof ExclusiveReader reader) {
            return "begin".equals(command.text("op"))
                ? create(command, reader.begin(command.millis("timeout_ms"))) : Map.of("held", reader.isHeld());
        }
        return execute((Connection) target, command);
    }

    private Map<String, Object> onClient(Handfast client, Command command) {
        String queue = command.text("queue");
        String topic = command.text("topic");
        switch (command.text("op")) {
            case "cancel" -> client.cancel(queue, command.text("message"));
            case "create_queue" -> client.createQueue(queue, Map.of("max-attempts", command.text("max_attempts")));
            case "create_topic" -> client.createTopic(queue);
            case "delete_queue" -> client.deleteQueue(queue);
            case "subscribe" -> client.subscribe(topic, queue, command.texts("where"));
            case "unsubscribe" -> client.unsubscribe(topic, queue, command.texts("where"));
            default -> {
                return askClient(client, queue, command);
            }
        }
        return DONE;
    }

    private Map<String, Object> askClient(Handfast client, String queue, Command command) {
        Duration wait = command.millis("wait_ms");
        return switch (command.text("op")) {
            case "begin" -> create(command, client.begin(command.millis("timeout_ms")));
            case "join_transaction" -> create(command, client.joinTransaction(command.text("token")));
            case "exclusive" -> create(command, client.openExclusive(queue, wait));
            case "outcome" -> Values.state(client.outcome(command.text("transaction")));
            case "receive" -> one(client.receive(queue, receiveOptions(command)));
            case "peek" -> many(client.peek(queue, Values.peekOptions(command)));
            case "send" -> command.has("wait_reached_ms")
                ? sent(new Sent(List.of(client.sendAndAwaitReached(
                    queue, Values.messages(command).get(0), command.millis("wait_reached_ms"))), false))
                : sent(client.send(queue, Values.messages(command).stream()
                    .map(each -> command.flag("encrypt") ? each.encryptTo(client.recipient(queue)) : each).toList(),
                    Values.sendOptions(command)));
            case "verify" -> {
                Received message = received.get(command.text("message"));
                Signer signer = command.has("trust")
                    ? message.verify(TrustedKeys.read(Path.of(command.text("trust"))), command.text("signed_for"))
                    : client.verify(message, command.text("signed_for"));
                yield Map.of("signer", signer.name(), "key_id", signer.keyId(), "nonce", signer.nonce(),
                    "signed_at_ms", signer.signedAt().toEpochMilli());
            }
            case "decrypt" -> {
                PrivateKey[] keys =
                    Stream.of(command.texts("keys")).map(Path::of).map(PrivateKey::read).toArray(PrivateKey[]::new);
                PrivateKey[] others = Arrays.copyOfRange(keys, 1, keys.length);
                yield Map.of("body", Values.base64(received.get(command.text("message")).decrypt(keys[0], others)));
            }
            case "request" -> {
                Message message = Values.messages(command).get(0);
                if (command.has("once") && !command.has("reply_to")) {
                    throw new IllegalArgumentException("the compiler wants reply_to with once");
                }
                yield one(command.has("reply_to")
                    ? client.request(queue, message, wait, command.text("reply_to"), command.text("once"))
                    : client.request(queue, message, wait));
            }
            case "producer" -> {
                String name = command.text("producer");
                Producer producer = command.flag("take_over") ? client.takeOverProducer(name) : client.producer(name);
                create(command, producer);
                yield Map.of("epoch", producer.epoch(), "next", producer.next());
            }
            case "temporary_queue" -> {
                TemporaryQueue temporary = client.createTemporaryQueue();
                create(command, temporary);
                yield Map.of("queue", temporary.name());
            }
            case "show_queue" -> {
                QueueInfo shown = client.queue(queue);
                yield Map.of("messages", shown.messages(), "max_attempts", shown.maxAttempts().orElseThrow());
            }
            case "subscriptions" -> Map.of("subscriptions", client.subscriptions(command.text("topic")).stream()
                .map(each -> Map.of("queue", each.queue(), "filters", each.filters(), "state", each.state())).toList());
            default -> throw new UnsupportedOperationException(command.text("op"));
        };
    }

    private Map<String, Object> onTransaction(Transaction tx, Command command) throws SQLException {
        List<String> database = Arrays.asList(command.text("on"), command.text("resource"));
        switch (command.text("op")) {
            case "commit" -> {
                return commit(tx, command.text("on"));
            }
            case "ask_again" -> {
                return Values.state(inDoubt.get(command.text("on")).askAgain());
            }
            case "export" -> {
                return Map.of("token", tx.export());
            }
            case "enlist" -> {
                return Map.of("branch", tx.enlist(command.text("resource")));
            }
            case "finish" -> tx.finish();
            case "rollback" -> tx.rollback(command.has("blame")
                ? Blame.valueOf(command.text("blame").toUpperCase(Locale.ROOT)) : Blame.NONE, command.text("text"));
            case "abandon" -> {
                // As try-with-resources does, which has to find the earlier error by itself.
                if (command.has("command")) {
                    tx.close();
                } else {
                    tx.rollback(new RuntimeException(command.text("text")));
                }
            }
            case "join" -> joined.put(database, join(tx, command));
            case "execute" -> execute(joined.get(database), command);
            default -> {
                if (!command.flag("with_commit")) {
                    return onQueues(command.has("server") ? tx.queues(command.text("server")) : tx, command);
                }
                Values.messages(command).forEach(message -> tx.sendWithCommit(command.text("queue"), message));
                return sent(new Sent(List.of(), false));
            }
        }
        return DONE;
    }

    private Connection join(Transaction tx, Command command) {
        Connection connection = (Connection) objects.get(command.text("connection"));
        if (!command.has("isolation")) {
            return tx.join(command.text("resource"), connection);
        }
        String level = command.text("isolation").toUpperCase(Locale.ROOT).replace(' ', '_');
        return tx.join(command.text("resource"), connection, Isolation.valueOf(level));
    }

    private Map<String, Object> commit(Transaction tx, String name) {
        try {
            tx.commit();
            return Collections.singletonMap("transaction", tx.id());
        } catch (UnknownOutcomeException unknown) {
            inDoubt.put(name, unknown);
            throw unknown;
        }
    }

    private Map<String, Object> onQueues(QueueOperations queues, Command command) {
        String queue = command.text("queue");
        Received held = command.has("message") ? received.get(command.text("message")) : null;
        switch (command.text("op")) {
            case "send" -> {
                return sent(new Sent(queues.send(queue, Values.messages(command), Values.sendOptions(command)), false));
            }
            case "receive" -> {
                if (command.has("max")) {
                    return many(queues.receiveMany(queue, (int) command.number("max"), receiveOptions(command)));
                }
                return one(command.has("place")
                    ? queues.receiveAt(queue, command.text("place")) : queues.receive(queue, receiveOptions(command)));
            }
            case "cancel" -> queues.cancel(queue, command.text("message"));
            case "move" -> queues.move(held, queue);
            case "reject" -> queues.reject(held, command.text("text"));
            case "reply" -> queues.reply(held, Values.messages(command).get(0));
            default -> throw new UnsupportedOperationException(command.text("op"));
        }
        return DONE;
    }

    private Map<String, Object> xa(Handfast client, Command command) throws XAException {
        XAResource resource = client.xaSession().getXAResource();
        switch (command.text("op")) {
            case "xa_recover" -> {
                Xid[] found = resource.recover(XAResource.TMSTARTRSCAN | XAResource.TMENDRSCAN);
                return Map.of("xids", Arrays.stream(found).map(Values::describe).toList());
            }
            case "xa_start" -> create(command, new Branch(client, Values.xid(command), XAResource.TMNOFLAGS));
            case "xa_commit" -> resource.commit(Values.xid(command), false);
            case "xa_rollback" -> resource.rollback(Values.xid(command));
            default -> throw new UnsupportedOperationException(command.text("op"));
        }
        return DONE;
    }

    private Map<String, Object> onBranch(Branch branch, Command command) throws XAException {
        switch (command.text("op")) {
            case "xa_prepare" -> branch.prepare();
            case "xa_commit" -> branch.commit();
            case "xa_rollback" -> branch.rollback();
            default -> {
                return onQueues(branch.session(), command);
            }
        }
        return DONE;
    }

    private static Map<String, Object> execute(Connection connection, Command command) throws SQLException {
        try (PreparedStatement statement = connection.prepareStatement(command.text("sql"))) {
            if (command.has("value")) {
                statement.setString(1, command.text("value"));
            }
            statement.execute();
        }
        return DONE;
    }

    private void reset() {
        List<Object> all = new ArrayList<>();
        bodies.values().forEach(body -> all.add((AutoCloseable) () -> body.leave(new InterruptedException())));
        List<Object> created = new ArrayList<>(objects.values());
        Collections.reverse(created);
        // A framework's connection ends before its transaction, and a transaction before those that it has joined.
        created.sort(Comparator.comparing(each -> frameworks.contains(each) ? 0 : each instanceof Transaction ? 1 : 2));
        all.addAll(created);
        for (Object each : all) {
            try {
                if (each instanceof AutoCloseable closeable) {
                    closeable.close();
                }
            } catch (Exception ignored) {
                // The case may have left the object broken.
            }
        }
        Stream.of(objects, joined, bodies, received, inDoubt).forEach(Map::clear);
        frameworks.clear();
    }

    private Map<String, Object> create(Command command, Object created) {
        objects.put(command.text("name"), created);
        return DONE;
    }

    private static ReceiveOptions receiveOptions(Command command) {
        ReceiveOptions options = ReceiveOptions.waiting(command.millis("wait_ms"));
        return command.has("key") ? options.withKey(command.text("key")) : options;
    }

    private static Map<String, Object> sent(Sent sent) {
        return Map.of("ids", sent.ids(), "repeated", sent.repeated());
    }

    private Map<String, Object> one(Received message) {
        return many(message == null ? List.of() : List.of(message));
    }

    private Map<String, Object> many(List<Received> messages) {
        messages.forEach(message -> received.put(message.id(), message));
        return Map.of("messages", messages.stream().map(Values::describe).toList());
    }
}
