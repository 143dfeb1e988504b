package handfast.jms;

import static java.nio.charset.StandardCharsets.UTF_8;

import handfast.Received;
import jakarta.jms.DeliveryMode;
import jakarta.jms.Destination;
import jakarta.jms.JMSException;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Set;

/**
 * Maps JMS messages to native ones and back. A header field goes to its native property, and what has none or does
 * not fit goes to the JSON header {@code handfast-jms}. Reading never fails, whatever a native sender has written.
 */
final class MessageMapping {
    /** A native message, and the size of its body. */
    record Encoded(handfast.Message message, int bodyBytes) {}

    static final String RESERVED = "handfast-";
    static final String GROUP_ID = "JMSXGroupID";
    static final String DELIVERY_COUNT = "JMSXDeliveryCount";
    static final String USER_ID = "JMSXUserID";

    private static final String TYPES = RESERVED + "types";
    private static final String FIELDS = RESERVED + "jms";
    private static final String SENDER = RESERVED + "sender";
    private static final String SIGNATURE = RESERVED + "signature";
    private static final String ENCRYPTION = RESERVED + "encryption";
    /** Makes a topic copy a delayed message at once, so that only the subscriptions of that time get it. */
    private static final String DELAY_COPIES = RESERVED + "delay-copies";
    /** In {@link #FIELDS}, the {@link Surrogates} of the text, and with a name behind it those of a property. */
    private static final String SURROGATES = "surrogates:";
    private static final String ORIGINAL_QUEUE = "JMS_Handfast_OriginalQueue";
    private static final String DEAD_REASON = "JMS_Handfast_DeadLetterReason";
    private static final String DEAD_ERROR = "JMS_Handfast_DeadLetterError";
    private static final String DEAD_TIME = "JMS_Handfast_DeadLetterTime";
    /** The properties that only the provider sets. They are not sent, and no header stands for them. */
    private static final Set<String> PROVIDED =
            Set.of(DELIVERY_COUNT, USER_ID, ORIGINAL_QUEUE, DEAD_REASON, DEAD_ERROR, DEAD_TIME);
    private static final int LABEL_MAX = 249;
    private static final int[] NATIVE_PRIORITY = {0, 0, 1, 2, 3, 4, 5, 6, 7, 7};
    private static final int[] JMS_PRIORITY = {0, 2, 3, 4, 5, 6, 7, 9};

    private MessageMapping() {}

    /** The headers of signatures and encryption are properties, so that a program can see them and send them on. */
    static boolean isReserved(String name) {
        return name.startsWith(RESERVED) && !name.equals(SIGNATURE) && !name.equals(ENCRYPTION);
    }

    /**
     * The message's JMSMessageID travels with it. If that is null, receivers see the id that the server assigns.
     *
     * @param publisher the {@link JmsConnection#publisher} if the message may go to a topic, or null
     */
    static Encoded encode(JmsMessage message, Envelope envelope, String publisher) throws JMSException {
        Map<String, String> headers = new LinkedHashMap<>();
        String key = encodeProperties(message, headers);
        byte[] body = BodyMapping.encode(message, headers);
        handfast.Message result = handfast.Message.bytes(body).withPriority(NATIVE_PRIORITY[envelope.priority()]);
        Map<String, Object> fields = new LinkedHashMap<>();
        fields.put("timestamp", message.getJMSTimestamp());
        if (message.getJMSMessageID() != null) {
            fields.put("id", message.getJMSMessageID());
        }
        if (JMS_PRIORITY[NATIVE_PRIORITY[envelope.priority()]] != envelope.priority()) {
            fields.put("priority", envelope.priority());
        }
        if (envelope.deliveryMode() != DeliveryMode.PERSISTENT) {
            fields.put("deliveryMode", envelope.deliveryMode());
        }
        if (publisher != null) {
            fields.put("publisher", publisher);
        }
        if (publisher != null && envelope.delay() > 0) {
            headers.put(DELAY_COPIES, "1");
        }
        if (envelope.delay() > 0) {
            result = envelope.hasDate() ? result.withDeliveryTime(Instant.ofEpochMilli(message.getJMSDeliveryTime()))
                    : result.withDelay(Duration.ofMillis(envelope.delay()));
            fields.put("deliveryTime", message.getJMSDeliveryTime());
        }
        if (envelope.timeToLive() > 0) {
            fields.put("expiration", message.getJMSExpiration());
        }
        if (envelope.expires()) {
            // The native time begins when the message is due (Q12).
            long left = Math.max(0, envelope.timeToLive() - envelope.delay());
            result = result.withTimeToBeReceived(Duration.ofMillis(left));
        }
        result = encodeApplicationFields(message, result, fields);
        if (message instanceof JmsTextMessage text && text.getText() != null) {
            Surrogates.find(text.getText()).ifPresent(found -> fields.put(SURROGATES, found));
        }
        headers.forEach((name, text) -> Surrogates.find(text).ifPresent(found -> fields.put(SURROGATES + name, found)));
        headers.put(FIELDS, FlatJson.write(fields));
        Map<String, byte[]> encoded = new LinkedHashMap<>();
        headers.forEach((name, value) -> encoded.put(name, value.getBytes(UTF_8)));
        return new Encoded(result.withHeaders(encoded).withKey(key), body.length);
    }

    /** Returns the order key, or null. */
    private static String encodeProperties(JmsMessage message, Map<String, String> headers) throws JMSException {
        String key = null;
        Map<String, String> types = new LinkedHashMap<>();
        for (Map.Entry<String, Object> property : message.properties().entrySet()) {
            String name = property.getKey();
            ValueType type = ValueType.of(property.getValue());
            String text = type.format(property.getValue());
            if (name.equals(GROUP_ID) && !text.isEmpty()) {
                key = text;
            } else if (!PROVIDED.contains(name)) {
                headers.put(name, text);
                if (type != ValueType.STRING) {
                    types.put(name, type.toString());
                }
            }
        }
        if (!types.isEmpty()) {
            headers.put(TYPES, FlatJson.write(types));
        }
        return key;
    }

    private static handfast.Message encodeApplicationFields(
            JmsMessage message, handfast.Message plain, Map<String, Object> fields) throws JMSException {
        handfast.Message result = plain;
        String correlationId = message.getJMSCorrelationID();
        if (correlationId != null) {
            byte[] mapped = CorrelationIds.toNative(correlationId);
            result = result.withCorrelationId(mapped);
            if (!correlationId.equals(CorrelationIds.fromNative(mapped))) {
                fields.put("correlationId", correlationId);
            }
        }
        String type = message.getJMSType();
        if (type != null) {
            String label = Texts.truncate(type, LABEL_MAX);
            result = result.withLabel(label);
            if (label.isEmpty() || !label.equals(type)) {
                fields.put("type", type);
            }
        }
        Destination replyTo = message.getJMSReplyTo();
        if (replyTo != null) {
            result = result.withResponseQueue(Destinations.nameOf(replyTo));
            if (Destinations.isTopic(replyTo)) {
                fields.put("replyToTopic", true);
            }
        }
        return result;
    }

    /** Returns a message that is still writable. {@code unseen} of its earlier deliveries do not count. */
    static JmsMessage decode(Received received, int unseen, Destination from, JmsConnection connection) {
        Map<String, String> headers = new LinkedHashMap<>();
        received.headers().forEach((name, value) -> headers.put(name, new String(value, UTF_8)));
        JmsMessage message = BodyMapping.decode(received.body(), headers, connection.trusted());
        Map<String, String> fields = object(headers.get(FIELDS));
        if (message instanceof JmsTextMessage text && fields.containsKey(SURROGATES) && text.getText() != null) {
            message = new JmsTextMessage(Surrogates.restore(text.getText(), fields.get(SURROGATES)));
        }
        headers.replaceAll((name, text) -> Surrogates.restore(text, fields.get(SURROGATES + name)));

        message.setJMSDestination(from);
        message.setJMSMessageID(fields.getOrDefault("id", CorrelationIds.ID + received.id()));
        message.setJMSTimestamp(number(fields, "timestamp", received.sentAt().toEpochMilli()));
        long due = received.deliverAt() == null ? message.getJMSTimestamp() : received.deliverAt().toEpochMilli();
        message.setJMSDeliveryTime(number(fields, "deliveryTime", due));
        Duration life = received.timeToBeReceived();
        message.setJMSExpiration(number(fields, "expiration", life == null ? 0 : Envelope.sum(due, life.toMillis())));
        if (number(fields, "deliveryMode", 0) == DeliveryMode.NON_PERSISTENT) {
            message.setJMSDeliveryMode(DeliveryMode.NON_PERSISTENT);
        }
        if (received.responseQueue() != null) {
            boolean topic = fields.containsKey("replyToTopic");
            message.setJMSReplyTo(connection.destinations().named(received.responseQueue(), topic));
        }
        decodeShortenedFields(received, fields, message);
        decodeProperties(received, headers, message);
        decodeRedelivery(received, unseen, message);
        return message;
    }

    /** A native program may forward the header with other properties, and then those apply. */
    private static void decodeShortenedFields(Received received, Map<String, String> fields, JmsMessage message) {
        int priority = (int) number(fields, "priority", -1);
        boolean fits = priority >= 0 && priority < NATIVE_PRIORITY.length
                && NATIVE_PRIORITY[priority] == received.priority();
        message.setJMSPriority(fits ? priority : JMS_PRIORITY[received.priority()]);

        String id = fields.get("correlationId");
        fits = id != null && Arrays.equals(CorrelationIds.toNative(id), received.correlationId());
        message.setJMSCorrelationID(fits ? id : CorrelationIds.fromNative(received.correlationId()));

        String type = fields.get("type");
        if (type != null && Texts.truncate(type, LABEL_MAX).equals(received.label())) {
            message.setJMSType(type);
        } else if (!received.label().isEmpty()) {
            message.setJMSType(received.label());
        }
    }

    private static void decodeProperties(Received received, Map<String, String> headers, JmsMessage message) {
        Map<String, Object> properties = message.properties();
        Map<String, String> types = object(headers.get(TYPES));
        headers.forEach((name, text) -> {
            if (!name.isEmpty() && !isReserved(name) && !PROVIDED.contains(name)) {
                properties.put(name, typed(text, types.get(name)));
            }
        });
        if (received.key() != null) {
            properties.put(GROUP_ID, received.key());
        }
        if (headers.containsKey(SENDER)) {
            properties.put(USER_ID, headers.get(SENDER));
        }
        Received.DeadLetter dead = received.deadLetter();
        if (dead != null) {
            properties.put(ORIGINAL_QUEUE, dead.queue());
            ArtemisProperties.addOrigin(received, properties);
            properties.put(DEAD_REASON, dead.reason());
            properties.put(DEAD_ERROR, dead.error());
            properties.put(DEAD_TIME, dead.diedAt() == null ? 0 : dead.diedAt().toEpochMilli());
        }
    }

    /** A restart resets the deliveries, and the specification wants a count above 1 for every redelivery. */
    private static void decodeRedelivery(Received received, int unseen, JmsMessage message) {
        int earlier = Math.max(received.deliveries() - unseen, received.attempts() + received.abandoned());
        earlier = received.deliveries() == 0 && received.isRedelivered() ? Math.max(earlier, 1) : earlier;
        message.properties().put(DELIVERY_COUNT, earlier + 1);
        message.setJMSRedelivered(earlier > 0);
    }

    private static Object typed(String text, String typeName) {
        try {
            ValueType type = typeName == null ? ValueType.STRING : ValueType.ofName(typeName);
            return type == ValueType.CHAR || type == ValueType.BYTES ? text : type.parse(text);
        } catch (IllegalArgumentException malformed) {
            return text;
        }
    }

    private static Map<String, String> object(String json) {
        Map<String, String> members = new HashMap<>();
        try {
            if (json != null) {
                FlatJson.readObject(json).forEach((name, value) -> members.put(name, value.text()));
            }
            return members;
        } catch (IllegalArgumentException malformed) {
            return Map.of();
        }
    }

    private static long number(Map<String, String> fields, String name, long otherwise) {
        try {
            return fields.containsKey(name) ? Long.parseLong(fields.get(name)) : otherwise;
        } catch (NumberFormatException malformed) {
            return otherwise;
        }
    }
}
