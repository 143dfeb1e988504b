package handfast;

import java.time.Instant;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.OptionalInt;

/**
 * The settings and statistics of a queue.
 *
 * @param name the name of the queue
 * @param messages the number of messages, including locked ones
 * @param bytes their total size
 * @param locked the number of messages that active transactions have locked
 * @param inDoubt the number of messages that prepared transactions have locked
 * @param scheduled the number of scheduled messages, which {@code messages} does not include
 * @param waitingReceives the number of receives that wait for a message
 * @param maxAttempts the limit on {@link Received#attempts}, if there is one
 * @param maxAbandoned the limit on {@link Received#abandoned}, if there is one
 * @param temporary whether the queue ends with the connection that has created it
 * @param settings the settings that differ from their defaults, as {@link Handfast#createQueue} takes them
 */
public record QueueInfo(String name, long messages, long bytes, long locked, long inDoubt, long scheduled,
        long waitingReceives, OptionalInt maxAttempts, OptionalInt maxAbandoned, boolean temporary,
        Map<String, String> settings) {
    /** Returns whether the queue is a topic. */
    public boolean isTopic() {
        return "true".equals(settings.get("topic"));
    }

    static List<Encoder> encode(Map<String, String> settings) {
        return settings.entrySet().stream().map(each -> encode(each.getKey(), each.getValue())).toList();
    }

    private static Encoder encode(String name, String value) {
        String text = "dead-letter".equals(name) ? QueueNames.one(value) : value;
        return new Encoder().explicitText(Wire.Setting.NAME, name).explicitText(Wire.Setting.VALUE, text);
    }

    static QueueInfo show(Session session, String name) {
        return of(ask(session, name));
    }

    static Instant createdAt(Session session, String name) {
        return Instant.ofEpochMilli(ask(session, name).number(Wire.Queue.CREATED_AT_MS));
    }

    private static Fields ask(Session session, String name) {
        return session.ask(Ask.SHOW_QUEUE, new Encoder().explicitText(Wire.ShowQueue.NAME, name))
            .message(Wire.Queues.QUEUES);
    }

    static QueueInfo of(Fields queue) {
        Map<String, String> settings = new LinkedHashMap<>();
        queue.messages(Wire.Queue.SETTINGS)
            .forEach(setting -> settings.put(setting.text(Wire.Setting.NAME), setting.text(Wire.Setting.VALUE)));
        return new QueueInfo(queue.text(Wire.Queue.NAME), queue.number(Wire.Queue.MESSAGES),
            queue.number(Wire.Queue.BYTES), queue.number(Wire.Queue.LOCKED), queue.number(Wire.Queue.IN_DOUBT),
            queue.number(Wire.Queue.SCHEDULED), queue.number(Wire.Queue.WAITING_RECEIVES),
            limit(queue.number(Wire.Queue.MAX_ATTEMPTS)), limit(queue.number(Wire.Queue.MAX_ABANDONED)),
            queue.flag(Wire.Queue.TEMPORARY), Collections.unmodifiableMap(settings));
    }

    private static OptionalInt limit(long value) {
        return value > Integer.MAX_VALUE ? OptionalInt.empty() : OptionalInt.of((int) value);
    }
}
