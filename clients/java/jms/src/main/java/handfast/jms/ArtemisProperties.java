package handfast.jms;

import handfast.Received;
import handfast.SendOptions;
import jakarta.jms.MessageFormatException;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Pattern;

/** The message properties with which programs for ActiveMQ Artemis schedule, deduplicate and read dead letters. */
final class ArtemisProperties {
    private static final String SCHEDULED = "_AMQ_SCHED_DELIVERY";
    private static final String DUPLICATE_ID = "_AMQ_DUPL_ID";
    /** A selector's text literal, or else the name of an origin. */
    private static final Pattern ORIGIN = Pattern.compile("('[^']*')|\\b_AMQ_ORIG_(QUEUE|ADDRESS)\\b");

    private ArtemisProperties() { }

    /** Returns the milliseconds until the message is due, or 0. */
    static long delay(JmsMessage message, long now) throws MessageFormatException {
        return switch (message.properties().get(SCHEDULED)) {
            case null -> 0;
            case Number due -> Math.max(now, due.longValue()) - now;
            default -> throw new MessageFormatException(SCHEDULED + " must be a number; set it with setLongProperty");
        };
    }

    /**
     * Returns the idempotent send for the message's duplicate ID, which holds for one destination, or null. The server
     * refuses its repetition as a different message, because each send has another JMSMessageID.
     */
    static SendOptions once(JmsMessage message, String queue) {
        Object id = message.properties().get(DUPLICATE_ID);
        return id == null ? null
                : SendOptions.DEFAULT.withOnce("jms " + Texts.hash(queue.toLowerCase(Locale.ROOT), id.toString()));
    }

    /** Returns a selector that names the origin of a dead letter as the server does. */
    static String translate(String selector) {
        return ORIGIN.matcher(selector)
                .replaceAll(found -> found.group(1) == null ? "JMS_Handfast_OriginalQueue" : "$1");
    }

    static void addOrigin(Received letter, Map<String, Object> properties) {
        properties.put("_AMQ_ORIG_QUEUE", letter.deadLetter().queue());
        properties.put("_AMQ_ORIG_ADDRESS", Objects.requireNonNullElse(letter.topic(), letter.deadLetter().queue()));
    }
}
