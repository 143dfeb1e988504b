package handfast;

import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;

/** Keeps a thread that works on a received message from committing rows apart from it, by a client's {@code within}. */
final class Unjoined {
    /** The transaction of this thread's last receive. */
    private static final ThreadLocal<Unjoined> CURRENT = new ThreadLocal<>();

    private final Set<String> joined = ConcurrentHashMap.newKeySet();
    private volatile boolean hasEnded;

    static void checkWithin(String resource) {
        Unjoined receiving = CURRENT.get();
        if (receiving != null && !receiving.hasEnded && !receiving.joined.contains(resource)) {
            throw new IllegalStateException("this thread has received a message in a transaction that has not joined "
                + resource + ", so a redelivery would repeat the rows and sends of the client's within; put that work "
                + "inside of the transaction's within, or call Transaction.expectSeparateWork() if it may repeat");
        }
    }

    static void forgetReceive() {
        CURRENT.remove();
    }

    void noteReceive() {
        CURRENT.set(this);
    }

    void noteJoin(String resource) {
        joined.add(resource);
    }

    void noteEnd() {
        hasEnded = true;
    }
}
