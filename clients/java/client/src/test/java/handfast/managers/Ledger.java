package handfast.managers;

import handfast.TestDatabase;
import java.sql.Connection;
import java.sql.SQLException;
import javax.sql.XAConnection;
import javax.transaction.xa.XAException;
import javax.transaction.xa.XAResource;
import javax.transaction.xa.Xid;
import org.postgresql.xa.PGXADataSource;

/** An XA connection to PostgreSQL that replaces itself after a failure, as a manager's own pool would. */
public final class Ledger implements XAResource {
    private interface Verb<T> {
        T on(XAResource resource) throws XAException;
    }

    private interface Action {
        void on(XAResource resource) throws XAException;
    }

    private final PGXADataSource source = new PGXADataSource();
    private XAConnection xa;
    private Connection connection;
    private boolean associated;

    public Ledger(String jdbcUrl) {
        source.setUrl(jdbcUrl);
    }

    /** Refuses to write outside of a branch, where the row would commit alone. */
    public synchronized void book(String body) throws SQLException {
        if (!associated) {
            throw new SQLException("the branch has ended");
        }
        TestDatabase.book(connection, body);
    }

    private synchronized <T> T ask(Verb<T> verb) throws XAException {
        try {
            if (xa == null) {
                xa = source.getXAConnection();
                connection = xa.getConnection();
            }
            return verb.on(xa.getXAResource());
        } catch (SQLException error) {
            disconnect();
            throw (XAException) new XAException(XAException.XAER_RMFAIL).initCause(error);
        } catch (XAException error) {
            disconnect();
            throw error;
        }
    }

    private void tell(Action action) throws XAException {
        ask(resource -> {
            action.on(resource);
            return null;
        });
    }

    private void disconnect() {
        try {
            if (xa != null) {
                xa.close();
            }
        } catch (SQLException ignored) {
            // The connection is broken already.
        }
        xa = null;
        associated = false;
    }

    @Override
    public synchronized void start(Xid xid, int flags) throws XAException {
        tell(resource -> resource.start(xid, flags));
        associated = true;
    }

    @Override
    public synchronized void end(Xid xid, int flags) throws XAException {
        associated = false;
        tell(resource -> resource.end(xid, flags));
    }

    @Override
    public int prepare(Xid xid) throws XAException {
        return ask(resource -> resource.prepare(xid));
    }

    @Override
    public void commit(Xid xid, boolean onePhase) throws XAException {
        tell(resource -> resource.commit(xid, onePhase));
    }

    @Override
    public void rollback(Xid xid) throws XAException {
        tell(resource -> resource.rollback(xid));
    }

    @Override
    public void forget(Xid xid) throws XAException {
        tell(resource -> resource.forget(xid));
    }

    @Override
    public Xid[] recover(int flags) throws XAException {
        return ask(resource -> resource.recover(flags));
    }

    @Override
    public boolean isSameRM(XAResource other) {
        return this == other;
    }

    @Override
    public int getTransactionTimeout() {
        return 0;
    }

    @Override
    public boolean setTransactionTimeout(int seconds) {
        return false;
    }
}
