package handfast.jms;

import handfast.Handfast;
import handfast.Received;
import handfast.Stop;
import handfast.XaSession;
import jakarta.jms.JMSException;
import java.time.Duration;
import javax.transaction.xa.XAResource;

/** The branches of an XA session. Outside of a branch it acknowledges automatically, as connection pools expect. */
final class XaWork extends Work {
    private final XaSession session;

    XaWork(Handfast client) {
        super(client);
        session = client.xaSession();
    }

    XAResource resource() {
        return session.getXAResource();
    }

    @Override
    Delivery receive(Source source, Duration wait, Stop stop) throws JMSException {
        if (!session.isInBranch()) {
            return super.receive(source, wait, stop);
        }
        Received received = Errors.checked(() -> session.receive(source.queue(), source.options(wait, stop)));
        return received == null ? null : new Delivery(received, null);
    }

    @Override
    boolean sendsInTransaction() {
        return session.isInBranch();
    }

    @Override
    String send(String queue, handfast.Message message, boolean timed) throws JMSException {
        if (!session.isInBranch()) {
            return super.send(queue, message, timed);
        }
        return Errors.checked(() -> session.send(queue, message));
    }

    @Override
    void close() {
        session.close();
    }
}
