package handfast;

import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;

/**
 * Halves the size of a queue's batches after a failure, and doubles it again after each commit.
 *
 * <p>A batch can fail for its size alone, if it always conflicts with another writer. Such errors are not counted, so
 * the server would hand out the same batch for ever.
 */
final class BatchLimits {
    static final int MAX = 1_000;

    private final Map<String, Integer> limits = new ConcurrentHashMap<>();

    static int check(int max) {
        if (max < 1 || max > MAX) {
            throw new IllegalArgumentException("max must be from 1 to " + MAX + " messages, not " + max);
        }
        return max;
    }

    int of(String queue) {
        return limits.getOrDefault(queue, MAX);
    }

    /** Takes the largest batch that the transaction has received from the queue. */
    void shrink(String queue, int size) {
        if (size > 1) {
            limits.put(queue, size / 2);
        }
    }

    void grow(String queue) {
        limits.computeIfPresent(queue, (name, limit) -> 2 * limit < MAX ? 2 * limit : null);
    }
}
