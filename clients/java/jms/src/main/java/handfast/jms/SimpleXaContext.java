package handfast.jms;

import jakarta.jms.JMSContext;
import jakarta.jms.XAJMSContext;
import javax.transaction.xa.XAResource;

/** A JMSContext on an XA session. */
final class SimpleXaContext extends SimpleContext implements XAJMSContext {
    private final XAResource resource;

    SimpleXaContext(JmsXaSession session) {
        super(session);
        resource = session.getXAResource();
    }

    @Override
    public JMSContext getContext() {
        return this;
    }

    @Override
    public XAResource getXAResource() {
        return resource;
    }
}
