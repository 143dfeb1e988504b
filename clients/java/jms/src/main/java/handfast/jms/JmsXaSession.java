package handfast.jms;

import jakarta.jms.IllegalStateException;
import jakarta.jms.JMSException;
import jakarta.jms.MessageListener;
import jakarta.jms.QueueSession;
import jakarta.jms.Session;
import jakarta.jms.TopicSession;
import jakarta.jms.TransactionInProgressException;
import jakarta.jms.XAQueueSession;
import jakarta.jms.XATopicSession;
import javax.transaction.xa.XAResource;

/** A session whose work belongs to the branch that a transaction manager has started on its resource. */
final class JmsXaSession extends JmsSession implements XAQueueSession, XATopicSession {
    private final XaWork work;

    JmsXaSession(JmsConnection connection, Domain domain, XaWork work) {
        super(connection, domain, SESSION_TRANSACTED, work);
        this.work = work;
        work.observeBoundaries(turns()::holdListeners, turns()::resumeListeners);
    }

    /**
     * pooled-jms makes this call when it takes a session back, and discards the session if it fails. So the next
     * borrower does not get one that refuses its work.
     */
    @Override
    public void setMessageListener(MessageListener listener) throws JMSException {
        super.setMessageListener(listener);
        if (work.hasLostBranch()) {
            throw new IllegalStateException("the transaction manager has rolled back this session's branch, probably "
                    + "at its timeout; close the session, or begin another transaction");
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
        throw new TransactionInProgressException("only the transaction manager commits an XA session");
    }

    @Override
    public void rollback() throws JMSException {
        checkOpen();
        throw new TransactionInProgressException("only the transaction manager rolls back an XA session");
    }
}
