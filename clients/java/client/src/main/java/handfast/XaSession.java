package handfast;

import java.util.Objects;
import javax.transaction.xa.XAResource;

/**
 * Queue operations that a JTA transaction manager coordinates. Enlist {@link #getXAResource} first: the operations
 * throw an {@link IllegalStateException} outside of a branch. A session works in one branch at a time, and reconnects
 * for the next branch if necessary. The sessions that one thread enlists in a branch share a connection.
 */
public final class XaSession extends QueueOperations implements AutoCloseable {
    private final Server server;
    private final BranchResource resource;

    XaSession(Server server) {
        super(null);
        this.server = server;
        resource = new BranchResource(server);
    }

    @Override
    Work work() {
        return resource.work();
    }

    /** Returns the resource, which is always the same object. It also serves the manager's recovery. */
    public XAResource getXAResource() {
        return resource;
    }

    /**
     * Returns whether the calling thread's next operation belongs to a branch. This includes a branch that the manager
     * has ended from another thread after its timeout. Until the session's next branch, the operations of all threads
     * but that one then throw a {@link RolledBackException}. For a thread that has not used the branch, it is the cause
     * of an {@link IllegalStateException}.
     */
    public boolean isInBranch() {
        return resource.isInBranch();
    }

    /** Returns whether the session refuses operations for that reason, whichever thread asks. */
    public boolean hasLostBranch() {
        return resource.hasLostBranch();
    }

    /** Keeps the present branch from committing: its {@code end} rolls back, and reports this cause. */
    public void setRollbackOnly(Throwable cause) {
        work().failPart("the session's work", Objects.requireNonNull(cause, "cause"));
    }

    /**
     * The same, but the received messages return at once. {@code blame} decides whether that counts as their failure,
     * and a dead letter shows the cause.
     */
    public void setRollbackOnly(Throwable cause, Blame blame) {
        setRollbackOnly(cause);
        resource.rollBackNow(cause, work().verdict(cause, blame));
    }

    /** The same with the blame that {@link Transaction#rollback(Throwable)} finds in the exception. */
    public Backoff.Ending rollback(Throwable cause) {
        setRollbackOnly(cause);
        Verdict verdict = work().verdict(cause);
        resource.rollBackNow(cause, verdict);
        try {
            return verdict.facts().isEmpty() ? Ruling.UNKNOWN.ending(verdict)
                : server.with(session -> Ruling.ask(session, verdict)).ending(verdict);
        } catch (RequestException unreachable) {
            return Backoff.Ending.OUTAGE;
        }
    }

    /**
     * Ties the calling thread to the present branch, or to none, until {@link #unbindThread}. It is meant for the call
     * of a listener, whose work belongs with its message. Another thread's {@code end} waits for that, except with
     * {@code TMFAIL}, and rolls back at the branch's timeout. Once another thread has ended the branch, the bound one's
     * operations throw a {@link RolledBackException}. A session has at most one bound thread.
     */
    public void bindThread() {
        resource.bindThread();
    }

    /** Ends the effect of {@link #bindThread} on the calling thread, if there is one. */
    public void unbindThread() {
        resource.unbindThread();
    }

    /**
     * Has the manager's thread run {@code before} and {@code after} around each {@code start}, {@code end} and
     * {@code rollback} of the resource, also one that fails. It is meant for listener containers, whose waiting receive
     * must not outlast a branch. Neither action may throw. A further call replaces both.
     */
    public void observeBoundaries(Runnable before, Runnable after) {
        resource.observeBoundaries(Objects.requireNonNull(before, "before"), Objects.requireNonNull(after, "after"));
    }

    /**
     * Refuses further operations and branches. A branch that has started is left to its manager, which can still end,
     * prepare, commit or roll it back.
     */
    @Override
    public void close() {
        resource.close();
    }
}
