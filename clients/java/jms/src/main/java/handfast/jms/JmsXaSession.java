package handfast.jms;

import jakarta.jms.JMSException;
import jakarta.jms.QueueSession;
import jakarta.jms.Session;
import jakarta.jms.TopicSession;
import jakarta.jms.TransactionInProgressException;
import jakarta.jms.XAQueueSession;
import jakarta.jms.XATopicSession;
import javax.transaction.xa.XAResource;

/** A session whose work belongs to the branch that a transaction manager has started on its resource. */
final class JmsXaSession extends JmsSession implements XAQueueSession, XATopicSession {
    /** A start or an end waits no longer for a running listener, which may itself be waiting for the manager. */
    private static final long LISTENER_PATIENCE_MS = 2_000;

    private final XaWork work;

    JmsXaSession(JmsConnection connection, Domain domain, XaWork work) {
        super(connection, domain, SESSION_TRANSACTED, work);
        this.work = work;
        work.observeBoundaries(this::holdListeners, turns()::resumeListeners);
    }

    /** Makes a listener's receive and its sends fall on the same side of a branch's start or end. */
    private void holdListeners() {
        if (!turns().holdListeners(LISTENER_PATIENCE_MS)) {
            Errors.LOG.log(System.Logger.Level.WARNING, "a branch starts or ends while a listener is running, so its "
                    + "further sends do not commit with its message; stop the connection first");
        }
    }

    @Override
    public XAResource getXAResource() {
        return work.resource();
    }

    @Override
    public Session getSession() throws JMSException {
        return getQueueSession();
    }

    @Override
    public QueueSession getQueueSession() throws JMSException {
        checkOpen();
        return this;
    }

    @Override
    public TopicSession getTopicSession() throws JMSException {
        checkOpen();
        return this;
    }

    @Override
    public void commit() throws JMSException {
        checkOpen();
        work.commit();
        throw new TransactionInProgressException("only the transaction manager commits an XA session");
    }

    @Override
    public void rollback() throws JMSException {
        checkOpen();
        work.rollback("the JMS session was rolled back");
        dispatcher().recoverCurrent();
        throw new TransactionInProgressException("only the transaction manager rolls back an XA session");
    }
}
