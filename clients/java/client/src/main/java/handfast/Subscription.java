package handfast;

import java.util.ArrayList;
import java.util.List;

/**
 * The subscription of a queue to a topic.
 *
 * @param topic the topic
 * @param queue the queue that gets the copies
 * @param filters alternatives, each of which lists conditions that must all hold
 * @param user the user who has subscribed, or an empty string for the local administrator
 * @param state such as "active", "suspended" or "remote"
 */
public record Subscription(String topic, String queue, List<List<String>> filters, String user, String state) {
    static Encoder subscribe(String topic, String queue, String... conditions) {
        return new Encoder().explicitText(Wire.Subscribe.TOPIC, QueueNames.one(topic))
            .explicitText(Wire.Subscribe.QUEUE, QueueNames.one(queue)).texts(Wire.Subscribe.CONDITIONS, conditions);
    }

    static Encoder unsubscribe(String topic, String queue, String... conditions) {
        return new Encoder().explicitText(Wire.Unsubscribe.TOPIC, QueueNames.one(topic))
            .explicitText(Wire.Unsubscribe.QUEUE, QueueNames.one(queue)).texts(Wire.Unsubscribe.CONDITIONS, conditions);
    }

    static List<Subscription> list(Session session, String queue) {
        List<Subscription> found = new ArrayList<>();
        long after = 0;
        do {
            Encoder request = new Encoder().explicitText(Wire.ListSubscriptions.QUEUE, queue)
                .number(Wire.ListSubscriptions.AFTER, after);
            Fields page = session.ask(Ask.LIST_SUBSCRIPTIONS, request);
            for (Fields each : page.messages(Wire.Subscriptions.SUBSCRIPTIONS)) {
                List<List<String>> filters = each.messages(Wire.Subscription.FILTERS).stream()
                    .map(filter -> filter.texts(Wire.Filter.CONDITIONS)).toList();
                found.add(new Subscription(each.text(Wire.Subscription.TOPIC), each.text(Wire.Subscription.QUEUE),
                    filters, each.text(Wire.Subscription.USER), each.text(Wire.Subscription.STATE)));
            }
            after = page.number(Wire.Subscriptions.NEXT);
        } while (after != 0);
        return found;
    }
}
