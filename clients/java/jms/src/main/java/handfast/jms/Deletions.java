package handfast.jms;

import handfast.Handfast;
import handfast.HandfastException;
import handfast.QueueInfo;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.locks.LockSupport;

/**
 * Deletes the queues that a connection no longer needs. A deletion would roll back a transaction that has received
 * from the queue, so it then waits in the background. An XA transaction may even outlast the connection.
 */
final class Deletions {
    private static final long PAUSE_NANOS = TimeUnit.MILLISECONDS.toNanos(100);

    private final Handfast client;
    private final ExecutorService background = AsyncSends.thread("handfast-jms-deletion");
    private final AtomicInteger waiting = new AtomicInteger();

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
        waiting.incrementAndGet();
        background.execute(() -> {
            do {
                LockSupport.parkNanos(PAUSE_NANOS);
            } while (isLocked(queue));
            deletion.run();
            waiting.decrementAndGet();
        });
    }

    /** Closes the client, which ends all its temporary queues, behind the deletions that are waiting. */
    void closeClient() {
        if (waiting.get() == 0) {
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
