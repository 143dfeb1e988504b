package handfast;

import java.sql.SQLException;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;

/** Keeps a thread that works on a received message from committing rows apart from it, by a client's {@code within}. */
final class Unjoined {
    /** The transaction of this thread's last receive. */
    private static final ThreadLocal<Unjoined> CURRENT = new ThreadLocal<>();
    private static final String SAVEPOINT = "SAVEPOINT handfast_same";

    /** Runs statements in the transaction at each resource, unless a client's call there is not checked. */
    private final Map<String, Optional<SqlExecutor>> joined = new ConcurrentHashMap<>();
    private volatile boolean hasEnded;

    static void checkWithin(String resource, SqlExecutor given) {
        Unjoined receiving = CURRENT.get();
        if (receiving == null || receiving.hasEnded) {
            return;
        }
        if (!receiving.joined.containsKey(resource)) {
            throw refuse("has not joined " + resource, "put that work inside of the transaction's within");
        }
        receiving.joined.get(resource).ifPresent(own -> checkSameTransaction(resource, own, given));
    }

    /** Only the transaction that has set a savepoint can release it. */
    private static void checkSameTransaction(String resource, SqlExecutor own, SqlExecutor given) {
        try {
            own.execute(SAVEPOINT);
        } catch (SQLException error) {
            throw new IllegalStateException("the transaction at " + resource + " has failed", error);
        }
        try {
            given.execute("RELEASE " + SAVEPOINT);
        } catch (SQLException | RuntimeException error) {
            // As a cause, a missing savepoint would count as an error of the schema.
            IllegalStateException refusal = refuse("has another connection to " + resource, "use that connection");
            refusal.addSuppressed(error);
            throw refusal;
        }
    }

    private static IllegalStateException refuse(String why, String remedy) {
        return new IllegalStateException("this thread has received a message in a transaction that " + why + ", so a "
            + "redelivery would repeat the rows and sends of the client's within; " + remedy + ", or call "
            + "Transaction.expectSeparateWork() if it may repeat");
    }

    static void forgetReceive() {
        CURRENT.remove();
    }

    void noteReceive() {
        CURRENT.set(this);
    }

    /** {@code own} is null if a client's call may use another connection, as with Spring's {@code REQUIRES_NEW}. */
    void noteJoin(String resource, SqlExecutor own) {
        joined.put(resource, Optional.ofNullable(own));
    }

    void noteEnd() {
        hasEnded = true;
    }
}
