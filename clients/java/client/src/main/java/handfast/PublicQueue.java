package handfast;

import java.util.ArrayList;
import java.util.List;

/**
 * A queue that a machine of the directory has published.
 *
 * @param name the queue's name on its machine
 * @param machine the name of that machine
 * @param site the site in which the machine is now
 * @param label the queue's description, or an empty string
 * @param type the type of the queue's content, or an empty string
 * @param basePriority messages for queues with a higher value are forwarded first
 */
public record PublicQueue(String name, String machine, String site, String label, String type, int basePriority) {
    /** Returns {@code NAME@MACHINE}, the name to which messages are sent. */
    public String address() {
        return name + "@" + machine;
    }

    static List<PublicQueue> find(Session session, QueueQuery query) {
        List<PublicQueue> found = new ArrayList<>();
        String after = null;
        do {
            Fields page = session.ask(Ask.FIND_QUEUES, query.encode(after));
            page.messages(Wire.PublicQueues.QUEUES).stream().map(PublicQueue::decode).forEach(found::add);
            after = page.textOrNull(Wire.PublicQueues.NEXT);
        } while (after != null);
        return found;
    }

    private static PublicQueue decode(Fields queue) {
        return new PublicQueue(queue.text(Wire.PublicQueue.NAME), queue.text(Wire.PublicQueue.MACHINE),
            queue.text(Wire.PublicQueue.SITE), queue.text(Wire.PublicQueue.LABEL), queue.text(Wire.PublicQueue.TYPE),
            queue.signed(Wire.PublicQueue.BASE_PRIORITY));
    }
}
