package handfast.conformance;

import handfast.Handfast;
import handfast.XaSession;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;

/** Plays the transaction manager of one XA branch, for the driver's commands that stand for several verbs. */
final class Branch implements AutoCloseable {
    private final XaSession session;
    private final XAResource resource;
    private final Xid xid;
    private boolean prepared;
    private boolean readOnly;

    Branch(Handfast client, Xid xid, int flags) throws XAException {
        this.xid = xid;
        session = client.xaSession();
        resource = session.getXAResource();
        resource.start(xid, flags);
    }

    XaSession session() {
        return session;
    }

    void end() throws XAException {
        if (session.isInBranch()) {
            resource.end(xid, XAResource.TMSUCCESS);
        }
    }

    void prepare() throws XAException {
        end();
        readOnly = resource.prepare(xid) == XAResource.XA_RDONLY;
        prepared = true;
    }

    void commit() throws XAException {
        if (!readOnly) {
            end();
            resource.commit(xid, !prepared);
        }
    }

    void rollback() throws XAException {
        if (!readOnly) {
            resource.rollback(xid);
        }
    }

    @Override
    public void close() throws XAException {
        if (session.isInBranch()) {
            resource.end(xid, XAResource.TMFAIL);
        }
    }
}
