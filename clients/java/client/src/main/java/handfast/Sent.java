package handfast;

import java.util.ArrayList;
import java.util.Collections;
import java.util.List;

/**
 * The result of a send.
 *
 * @param ids the IDs of the messages, in their order
 * @param repeated whether an idempotent send had been made before; the IDs are then those of the first send, or there
 *     are none if the server no longer has them
 */
public record Sent(List<String> ids, boolean repeated) {
    static Sent of(Fields answer, int count) {
        List<String> ids = new ArrayList<>(count);
        for (Fields run : answer.messages(Wire.Sent.IDS)) {
            String first = run.text(Wire.MessageIds.FIRST);
            int ordinal = first.lastIndexOf('-') + 1;
            for (long step = 0; step < Math.min(run.number(Wire.MessageIds.COUNT), count); step++) {
                long number = Long.parseUnsignedLong(first.substring(ordinal)) + step;
                ids.add(first.substring(0, ordinal) + Long.toUnsignedString(number));
            }
        }
        if (ids.size() != count && !answer.flag(Wire.Sent.REPEATED_SEND)) {
            throw new UnreadableException("a send of " + count + " messages was answered with " + ids.size() + " IDs");
        }
        return new Sent(Collections.unmodifiableList(ids), answer.flag(Wire.Sent.REPEATED_SEND));
    }

    /** A send to a list of queues returns the IDs of the first queue. */
    Sent first(int count) {
        return ids.size() > count ? new Sent(ids.subList(0, count), repeated) : this;
    }
}
