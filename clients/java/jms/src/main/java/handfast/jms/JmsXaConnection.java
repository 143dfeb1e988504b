package handfast.jms;

import handfast.Handfast;
import jakarta.jms.JMSException;
import jakarta.jms.XAQueueConnection;
import jakarta.jms.XAQueueSession;
import jakarta.jms.XASession;
import jakarta.jms.XATopicConnection;
import jakarta.jms.XATopicSession;

/** A connection that also creates XA sessions. Its other sessions never take part in a distributed transaction. */
final class JmsXaConnection extends JmsConnection implements XAQueueConnection, XATopicConnection {
    JmsXaConnection(Handfast client, Domain domain, TrustedPackages trusted) {
        super(client, domain, trusted);
    }

    private JmsXaSession xaSession(Domain served) throws JMSException {
        markUsed();
        return openXaSession(served);
    }

    @Override
    public XASession createXASession() throws JMSException {
        return xaSession(Domain.BOTH);
    }

    @Override
    public XAQueueSession createXAQueueSession() throws JMSException {
        return xaSession(Domain.QUEUES);
    }

    @Override
    public XATopicSession createXATopicSession() throws JMSException {
        return xaSession(Domain.TOPICS);
    }
}
