package handfast.jms;

import jakarta.jms.JMSException;
import jakarta.jms.XAConnection;
import jakarta.jms.XAJMSContext;
import jakarta.jms.XAQueueConnection;
import jakarta.jms.XAQueueConnectionFactory;
import jakarta.jms.XATopicConnection;
import jakarta.jms.XATopicConnectionFactory;

/** A connection factory that also creates XA connections, whose sessions a transaction manager can enlist. */
public class HandfastXAConnectionFactory extends HandfastConnectionFactory
        implements XAQueueConnectionFactory, XATopicConnectionFactory {
    private static final long serialVersionUID = 1;

    /** Creates a factory for the server in {@code HANDFAST_SERVER}, or else for the local one. */
    public HandfastXAConnectionFactory() {}

    /** Creates a factory for a URL such as {@code http://127.0.0.1:1801}. */
    public HandfastXAConnectionFactory(String url) {
        super(url);
    }

    @Override
    public XAConnection createXAConnection() throws JMSException {
        return createXAConnection(null, null);
    }

    @Override
    public XAConnection createXAConnection(String user, String password) throws JMSException {
        return connect(JmsXaConnection::new, Domain.BOTH, password);
    }

    @Override
    public XAQueueConnection createXAQueueConnection() throws JMSException {
        return createXAQueueConnection(null, null);
    }

    @Override
    public XAQueueConnection createXAQueueConnection(String user, String password) throws JMSException {
        return connect(JmsXaConnection::new, Domain.QUEUES, password);
    }

    @Override
    public XATopicConnection createXATopicConnection() throws JMSException {
        return createXATopicConnection(null, null);
    }

    @Override
    public XATopicConnection createXATopicConnection(String user, String password) throws JMSException {
        return connect(JmsXaConnection::new, Domain.TOPICS, password);
    }

    @Override
    public XAJMSContext createXAContext() {
        return createXAContext(null, null);
    }

    @Override
    public XAJMSContext createXAContext(String user, String password) {
        return context(password, connection -> new SimpleXaContext(connection.openXaSession(Domain.BOTH)));
    }
}
