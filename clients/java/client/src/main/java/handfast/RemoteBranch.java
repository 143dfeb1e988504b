package handfast;

import java.util.Arrays;

/**
 * A transaction's branch at another queue manager. The client starts it with an xid from the coordinator, works in it,
 * and ends it before the commit. The coordinator then prepares and commits it without the client.
 */
final class RemoteBranch {
    private final String name;
    private final Session session;
    private final BranchId xid;
    private boolean active = true;
    private boolean rolledBack;

    private RemoteBranch(String name, Session session, BranchId xid) {
        this.name = name;
        this.session = session;
        this.xid = xid;
    }

    /** Checks that the address leads to the registered queue manager (P3), and starts the branch there. */
    static RemoteBranch start(Server coordinator, Enlisted enlisted) {
        String name = enlisted.name();
        if (!"service".equals(enlisted.kind())) {
            throw enlisted.isNoKindFor("queues");
        }
        Session session;
        try {
            String address = enlisted.resource().text(Wire.Resource.ADDRESS);
            session = coordinator.other(address, ServiceKeys.find(name, address)).session();
        } catch (RequestException error) {
            throw new JoinException(
                "queue manager " + name + " cannot join: " + error.getMessage(), error.isRetryable(), error);
        }
        try {
            if (!Arrays.equals(session.managerId(), enlisted.resource().bytes(Wire.Resource.RESOURCE_ID))) {
                throw new JoinException("the server at " + session.server() + " is not the registered " + name
                    + "; register it again with: handfast resource add " + name + " --service URL");
            }
            BranchId xid = BranchId.of(enlisted.xid());
            session.ask(Ask.BRANCH_START,
                xid.request(Wire.BranchStart.XID).number(Wire.BranchStart.TIMEOUT_MS, enlisted.leftMs()));
            return new RemoteBranch(name, session, xid);
        } catch (RuntimeException error) {
            session.close();
            throw error;
        }
    }

    String name() {
        return name;
    }

    Work.Target target() {
        return new Work.Target(session, new Encoder().message(Wire.Transaction.XID, xid.encode()));
    }

    /** From now on the branch waits for its coordinator, even if this client is lost. */
    void end() {
        session.ask(Ask.BRANCH_END, xid.request(Wire.BranchEnd.XID), Session.ANSWERED_WITHIN);
        active = false;
    }

    /** Keeps the branch's messages locked until the coordinator rolls it back. */
    void hold() {
        try {
            if (active) {
                end();
            }
        } catch (RequestException error) {
            // The branch has timed out, or has ended with its connection.
        }
    }

    /** The coordinator has taken on the rollback. */
    void leaveToCoordinator() {
        rolledBack = true;
    }

    void rollBack(Verdict verdict) {
        if (rolledBack) {
            return;
        }
        rolledBack = true;
        try {
            session.ask(Ask.BRANCH_ROLLBACK, xid.rollbackRequest(verdict.encode()), Session.PATIENCE);
            active = false;
        } catch (RequestException error) {
            session.close();
        }
    }

    void release() {
        if (active) {
            session.close();
        }
        session.server().keep(session);
    }
}
