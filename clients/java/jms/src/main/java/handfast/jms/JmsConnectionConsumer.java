package handfast.jms;

import jakarta.jms.ConnectionConsumer;
import jakarta.jms.JMSException;
import jakarta.jms.ServerSessionPool;

/** The consumer of a message-driven bean. It is an ordinary consumer in a private session with {@link PoolWork}. */
final class JmsConnectionConsumer implements ConnectionConsumer {
    interface Opener {
        JmsConsumer open(JmsSession session) throws JMSException;
    }

    private final JmsSession session;
    private final ServerSessionPool pool;

    JmsConnectionConsumer(JmsSession session, ServerSessionPool pool, Opener opener) throws JMSException {
        this.session = session;
        this.pool = pool;
        try {
            // This listener only starts the session's dispatcher, which passes every message on to the pool.
            opener.open(session).setMessageListener(message -> { });
        } catch (JMSException error) {
            session.close();
            throw error;
        }
    }

    @Override
    public ServerSessionPool getServerSessionPool() throws JMSException {
        session.checkOpen();
        return pool;
    }

    @Override
    public void close() throws JMSException {
        session.close();
    }
}
