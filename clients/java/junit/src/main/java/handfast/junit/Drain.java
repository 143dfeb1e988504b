package handfast.junit;

import handfast.RequestedRollbackException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.Callable;

/** Runs consumers until their queues are empty, and fails where that would never happen. */
final class Drain {
    private static final int DELIVERIES_MAX = 100;
    private static final int ROUNDS_MAX = 10_000;
    private static final int IDLE_ROUNDS_MAX = 40;
    private static final Duration IDLE_PAUSE = Duration.ofMillis(50);

    /** {@code next} handles one message of these queues, and returns false if none is ready. */
    record Consumer(List<String> queues, Callable<Boolean> next) { }

    private final SharedServer server;
    private final List<Consumer> consumers;
    private final List<String> queues;

    Drain(SharedServer server, List<Consumer> consumers) {
        this.server = server;
        this.consumers = consumers;
        queues = consumers.stream().flatMap(each -> each.queues().stream()).distinct().sorted().toList();
    }

    void run() throws Exception {
        int idle = 0;
        for (int round = 0; round < ROUNDS_MAX; round++) {
            SharedServer.Backlog backlog = server.settle(queues);
            if (backlog.messages() == 0) {
                return;
            }
            if (backlog.deliveries() >= DELIVERIES_MAX) {
                throw failure("a message is still there after " + DELIVERIES_MAX + " deliveries");
            }
            if (deliver(backlog.messages())) {
                idle = 0;
            } else if (++idle < IDLE_ROUNDS_MAX) {
                Thread.sleep(IDLE_PAUSE.toMillis());
            } else {
                throw failure("no handler gets the messages; they match no selector, or a transaction holds them");
            }
        }
        throw failure("the handlers keep sending new messages");
    }

    /** The other messages get their turn before the next round ends the delay of one that may wait for them. */
    private boolean deliver(long count) throws Exception {
        boolean hasDelivered = false;
        for (Consumer consumer : consumers) {
            for (long left = count; left > 0 && deliverNext(consumer); left--) {
                hasDelivered = true;
            }
        }
        return hasDelivered;
    }

    private static boolean deliverNext(Consumer consumer) throws Exception {
        try {
            return consumer.next().call();
        } catch (Exception error) {
            if (RequestedRollbackException.find(error) == null) {
                throw error;
            }
            return true;
        }
    }

    private AssertionError failure(String reason) {
        List<String> left = queues.stream().filter(queue -> server.client().queue(queue).messages() > 0).toList();
        return new AssertionError("cannot drain " + String.join(", ", left) + ": " + reason);
    }
}
