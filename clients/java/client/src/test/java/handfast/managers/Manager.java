package handfast.managers;

import java.nio.file.Path;
import java.util.Map;
import java.util.concurrent.Callable;
import javax.transaction.xa.XAResource;

/** A real transaction manager, with its own recovery. A JVM can start each kind once. */
public interface Manager {
    /** The managers recover at short intervals, and so need a short timeout. */
    int TIMEOUT_SECONDS = 10;

    /** Starts a manager whose log is in the directory. It recovers through the given resources, by their names. */
    static Manager start(String kind, Path log, Map<String, XAResource> resources) throws Exception {
        return switch (kind) {
            case "narayana" -> JakartaManager.narayana(log, resources);
            case "atomikos" -> JakartaManager.atomikos(log, resources);
            case "bitronix" -> new Bitronix(log, resources);
            default -> throw new IllegalArgumentException(kind + " is not narayana, atomikos or bitronix");
        };
    }

    /** Announces another session with the resource of this name. */
    default void register(String name, XAResource session) { }

    void begin(int timeoutSeconds) throws Exception;

    void enlist(XAResource resource) throws Exception;

    void delist(XAResource resource, int flag) throws Exception;

    /** Runs the work outside of the thread's transaction, and resumes that. */
    void suspended(Callable<?> work) throws Exception;

    /** Returns whether the thread has a transaction that can still commit. */
    boolean isActive() throws Exception;

    void commit() throws Exception;

    /** Rolls back the thread's transaction, if it has one. */
    void rollback() throws Exception;
}
