package handfast.jms;

import handfast.Handfast;
import handfast.HandfastException;
import handfast.QueueInfo;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.locks.LockSupport;

/**
 * Deletes the queues that a connection no longer needs. A deletion would roll back a transaction that has received
 * from the queue, so it then waits in the background. An XA transaction may even outlast the connection.
 */
final class Deletions {
    private record Waiting(String queue, Runnable deletion) {}

    private static final long PAUSE_NANOS = TimeUnit.MILLISECONDS.toNanos(100);

    private final Handfast client;
    private final ExecutorService background = AsyncSends.thread("handfast-jms-deletion");
    private final List<Waiting> waiting = new CopyOnWriteArrayList<>();

    Deletions(Handfast client) {
        this.client = client;
    }

    void delete(handfast.TemporaryQueue queue) {
        whenUnlocked(queue.name(), queue::close);
    }

    /** Runs the deletion before it returns, if no message of the queue is locked. */
    void whenUnlocked(String queue, Runnable deletion) {
        if (!isLocked(queue)) {
            deletion.run();
            return;
        }
        synchronized (this) {
            waiting.add(new Waiting(queue, deletion));
            if (waiting.size() == 1) {
                background.execute(this::runWaiting);
            }
        }
    }

    private void runWaiting() {
        while (!waiting.isEmpty()) {
            LockSupport.parkNanos(PAUSE_NANOS);
            for (Waiting each : waiting) {
                if (!isLocked(each.queue())) {
                    each.deletion().run();
                    waiting.remove(each);
                }
            }
        }
    }

    /** Closes the client, which ends all its temporary queues, behind the deletions that are waiting. */
    void closeClient() {
        if (waiting.isEmpty()) {
            client.close();
        } else {
            background.execute(client::close);
        }
    }

    private boolean isLocked(String queue) {
        try {
            QueueInfo info = client.queue(queue);
            return info.locked() + info.inDoubt() > 0;
        } catch (HandfastException gone) {
            return false;
        }
    }
}
