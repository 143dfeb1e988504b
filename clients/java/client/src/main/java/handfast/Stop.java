package handfast;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Supplier;

/**
 * Ends waiting receives from another thread, as a consumer does when it shuts down. Pass it to
 * {@link ReceiveOptions#withStop}. It stays stopped, so it also ends a receive that begins later.
 */
public final class Stop {
    private final Set<Session> waiting = ConcurrentHashMap.newKeySet();
    private volatile boolean stopped;

    /** Creates a signal that is not stopped yet. */
    public Stop() { }

    /** Makes the receives return without a message, unless the server has already handed them one. Does not block. */
    public void stop() {
        stopped = true;
        waiting.forEach(Session::wake);
    }

    /** Returns whether {@link #stop} was called. */
    public boolean isStopped() {
        return stopped;
    }

    <T> T waking(Session session, Supplier<T> wait) {
        waiting.add(session);
        try {
            return wait.get();
        } finally {
            waiting.remove(session);
        }
    }
}
