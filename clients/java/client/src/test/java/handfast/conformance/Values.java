package handfast.conformance;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import handfast.Acknowledge;
import handfast.BadEncryptionException;
import handfast.BadSignatureException;
import handfast.CommittedException;
import handfast.HandfastException;
import handfast.HeuristicException;
import handfast.JoinException;
import handfast.Message;
import handfast.NotCommittedException;
import handfast.Outcome;
import handfast.PeekOptions;
import handfast.PrivateKey;
import handfast.PublicKey;
import handfast.Received;
import handfast.RefusedException;
import handfast.RequestException;
import handfast.RolledBackException;
import handfast.SendOptions;
import handfast.TestXid;
import handfast.UndeliveredException;
import handfast.UnknownOutcomeException;
import handfast.UnreachableException;
import handfast.WaitInterruptedException;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.ObjectInputStream;
import java.io.ObjectOutputStream;
import java.net.URI;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;
import java.time.Instant;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import javax.transaction.xa.XAException;
import javax.transaction.xa.Xid;

/** Converts messages and errors between the driver protocol and the client's types. */
final class Values {
    /** The first match counts. */
    private static final List<Map.Entry<Class<?>, String>> KINDS = List.of(
        Map.entry(RefusedException.class, "refused"),
        Map.entry(UnreachableException.class, "unreachable"),
        Map.entry(RequestException.class, "lost"),
        Map.entry(RolledBackException.class, "rolled-back"),
        Map.entry(UnknownOutcomeException.class, "unknown"),
        Map.entry(HeuristicException.class, "heuristic"),
        Map.entry(JoinException.class, "join"),
        Map.entry(BadSignatureException.class, "bad-signature"),
        Map.entry(BadEncryptionException.class, "bad-encryption"),
        Map.entry(UndeliveredException.class, "undelivered"),
        Map.entry(SQLException.class, "database"),
        Map.entry(WaitInterruptedException.class, "cancelled"),
        Map.entry(Body.ApplicationException.class, "application"),
        Map.entry(CommittedException.class, "invalid"),
        Map.entry(IllegalArgumentException.class, "invalid"),
        Map.entry(IllegalStateException.class, "invalid"));

    private Values() { }

    static Map<String, Object> failure(Throwable thrown) {
        Throwable error = thrown instanceof XAException && thrown.getCause() != null ? thrown.getCause() : thrown;
        Map<String, Object> fields = new HashMap<>();
        fields.put("error", KINDS.stream().filter(kind -> kind.getKey().isInstance(error))
            .map(Map.Entry::getValue).findFirst().orElse("driver"));
        if (thrown instanceof XAException xa && xa.errorCode >= XAException.XA_RBBASE) {
            fields.put("error", "rolled-back");
        }
        if ("driver".equals(fields.get("error"))) {
            thrown.printStackTrace();
        }
        fields.put("text", String.valueOf(error.getMessage()));
        fields.put("retryable", error instanceof HandfastException own && own.isRetryable());
        fields.put("code", error instanceof RefusedException refused ? refused.code() : null);
        fields.put("transaction", error instanceof NotCommittedException ended ? ended.transactionId() : null);
        if (error instanceof UndeliveredException undelivered) {
            fields.put("message", undelivered.messageId());
            fields.put("class", undelivered.acknowledgmentClass());
        }
        return fields;
    }

    static Throwable copy(Throwable error) throws IOException, ClassNotFoundException {
        ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        try (ObjectOutputStream output = new ObjectOutputStream(bytes)) {
            output.writeObject(error);
        }
        return (Throwable) new ObjectInputStream(new ByteArrayInputStream(bytes.toByteArray())).readObject();
    }

    static List<Message> messages(Command send) {
        return send.list("messages").stream()
            .map(each -> withOptions(message(new Command(each.getAsJsonObject())), send)).toList();
    }

    private static Message message(Command given) {
        Message message = Message.bytes(given.bytes("body")).withCorrelationId(given.bytes("correlation_id"))
            .withResponseQueue(given.text("response_queue")).withDropExpired(given.flag("drop_expired"))
            .withKey(given.text("key"));
        message = given.has("label") ? message.withLabel(given.text("label")) : message;
        message = given.has("priority") ? message.withPriority((int) given.number("priority")) : message;
        if (given.has("time_to_be_received_ms")) {
            message = message.withTimeToBeReceived(given.millis("time_to_be_received_ms"));
        }
        for (JsonElement header : given.list("headers")) {
            JsonArray pair = header.getAsJsonArray();
            byte[] value = Base64.getDecoder().decode(pair.get(1).getAsString());
            message = message.withHeader(pair.get(0).getAsString(), value);
        }
        return message;
    }

    private static Message withOptions(Message plain, Command send) {
        Message message =
            plain.withJournal(send.flag("journal")).withDeadLetterAtSource(send.flag("dead_letter_at_source"));
        message = send.has("after_ms") ? message.withDelay(send.millis("after_ms")) : message;
        message = send.has("at_ms") ? message.withDeliveryTime(Instant.ofEpochMilli(send.number("at_ms"))) : message;
        message = send.has("sign") ? message.sign(PrivateKey.read(Path.of(send.text("sign")))) : message;
        if (send.has("encrypt_to")) {
            message = message.encryptTo(PublicKey.read(Path.of(send.text("encrypt_to"))));
        }
        if (send.has("time_to_reach_queue_ms")) {
            message = message.withTimeToReachQueue(send.millis("time_to_reach_queue_ms"));
        }
        Acknowledge[] events = Arrays.stream(send.texts("acknowledge"))
            .map(each -> Acknowledge.valueOf(each.toUpperCase(Locale.ROOT))).toArray(Acknowledge[]::new);
        if (send.has("acknowledge_to") != events.length > 0) {
            throw new IllegalArgumentException("the compiler wants both acknowledge and acknowledge_to");
        }
        return events.length == 0 ? message
            : message.withAcknowledgments(send.text("acknowledge_to"), events[0], events);
    }

    static SendOptions sendOptions(Command send) {
        SendOptions options = SendOptions.DEFAULT.withWait(send.millis("wait_ms"));
        options = send.has("once") ? options.withOnce(send.text("once")) : options;
        return send.flag("express") ? options.withExpress() : options;
    }

    static PeekOptions peekOptions(Command peek) {
        PeekOptions options =
            PeekOptions.first(peek.has("max") ? (int) peek.number("max") : 100).withWait(peek.millis("wait_ms"));
        options = peek.has("after") ? options.after(peek.text("after")) : options;
        options = peek.has("before") ? options.before(peek.text("before")) : options;
        return peek.flag("held") ? options.withHeld() : options;
    }

    static Map<String, Object> describe(Received message) {
        Map<String, Object> fields = new HashMap<>(Map.of(
            "id", message.id(), "body", base64(message.body()), "label", message.label(),
            "correlation_id", base64(message.correlationId()), "priority", message.priority(),
            "attempts", message.attempts(), "abandoned", message.abandoned(), "place", message.place(),
            "held", message.heldBy() != null));
        fields.put("headers", message.headers().entrySet().stream()
            .map(header -> List.of(header.getKey(), base64(header.getValue()))).toList());
        fields.put("deliveries", message.deliveries());
        fields.put("redelivered", message.isRedelivered());
        fields.put("response_queue", message.responseQueue());
        fields.put("key", message.key());
        fields.put("encrypted_for", message.encryptedFor());
        fields.put("topic", message.topic());
        fields.put("acknowledgment_class", message.acknowledgmentClass());
        fields.put("class_number", message.acknowledgmentClass() == null ? null : message.classNumber());
        fields.put("deliver_at_ms", message.deliverAt() == null ? null : message.deliverAt().toEpochMilli());
        Received.DeadLetter dead = message.deadLetter();
        fields.put("dead_letter",
            dead == null ? null : Map.of("queue", dead.queue(), "reason", dead.reason(), "error", dead.error()));
        return fields;
    }

    static Map<String, Object> state(Outcome outcome) {
        return Map.of("state", outcome.state().name().toLowerCase(Locale.ROOT).replace('_', '-'));
    }

    static Xid xid(Command command) {
        String[] parts = command.texts("xid");
        return new TestXid(Integer.parseInt(parts[0]), parts[1], parts[2]);
    }

    static List<Object> describe(Xid xid) {
        return List.of(xid.getFormatId(), new String(xid.getGlobalTransactionId(), UTF_8),
            new String(xid.getBranchQualifier(), UTF_8));
    }

    static Connection open(String address) throws SQLException {
        if (address.startsWith("sqlite:")) {
            return DriverManager.getConnection("jdbc:" + address);
        }
        URI url = URI.create(address);
        String rest = "://" + url.getHost() + ":" + url.getPort() + url.getPath() + "?user=" + url.getUserInfo();
        if ("postgres".equals(url.getScheme())) {
            return DriverManager.getConnection("jdbc:postgresql" + rest + "&sslmode=disable");
        }
        return DriverManager.getConnection(
            "jdbc:" + System.getProperty("mysql.driver", "mariadb") + rest + "&sslMode="
            + ("mysql".equals(System.getProperty("mysql.driver")) ? "DISABLED" : "disable"));
    }

    static String base64(byte[] bytes) {
        return Base64.getEncoder().encodeToString(bytes);
    }
}
