package handfast;

import java.util.ArrayDeque;
import java.util.Deque;
import java.util.List;
import java.util.Set;

/**
 * The transactions of one session that their database has committed, and whose outcomes the server has yet to confirm
 * (P157). They have one resource, so the server concludes them in order (P127).
 */
final class PendingOutcomes {
    private static final int PENDING_MAX = 64;
    /** At SQLite, and perhaps over ODBC, the server's check would wait for the locks of the next transaction. */
    private static final Set<String> KINDS = Set.of("postgres-marker", "mysql-marker");

    private final Deque<Ending> pending = new ArrayDeque<>();
    private String resource;

    /** Returns whether one more may be added at this kind of resource. Forgets those that are confirmed. */
    boolean accepts(String kind) {
        pending.removeIf(Ending::isConfirmed);
        return KINDS.contains(kind) && pending.size() < PENDING_MAX && pending.stream().noneMatch(Ending::isAnswered);
    }

    void add(Ending ending, String at) {
        pending.addLast(ending);
        resource = at;
    }

    /** Precedes a receive, which shares its write with the latest report. */
    void reportAhead() {
        if (!pending.isEmpty()) {
            pending.getLast().reportAhead();
        }
    }

    /** Precedes the commit request of a transaction. {@code next} is its resource, or null without {@code within}. */
    void awaitUnlessAt(String next) {
        if (next == null || !next.equals(resource)) {
            awaitAll();
        }
    }

    /** Logs each outcome but a commit, because the callers of those commits have gone on. */
    void awaitAll() {
        for (Ending ending = pending.poll(); ending != null; ending = pending.poll()) {
            try {
                ending.commit(List.of(), false);
            } catch (NotCommittedException error) {
                Server.LOG.log(System.Logger.Level.WARNING,
                    resource + " has reported a commit that the server has not confirmed", error);
                if (error instanceof UnknownOutcomeException) {
                    // The others would take as long. The session closes, so receives wait for them all (Q31).
                    pending.clear();
                }
            } finally {
                ending.release();
            }
        }
    }
}
