package handfast.jms;

import handfast.Backoff;
import handfast.Blame;
import handfast.Handfast;
import handfast.ReceiveOptions;
import handfast.Received;
import handfast.Stop;
import handfast.XaSession;
import jakarta.jms.JMSException;
import java.time.Duration;
import javax.transaction.xa.XAResource;

/** The receives for a message-driven bean: in the container's transaction if the bean has one, or else in their own. */
final class EndpointWork extends Work {
    /** Both are null for a bean without a container-managed transaction. */
    private final ContainerResource resource;
    private final XaSession branch;

    EndpointWork(Handfast client, ContainerResource resource) {
        super(client);
        this.resource = resource;
        branch = resource == null ? null : resource.session();
    }

    XAResource resource() {
        return resource;
    }

    @Override
    Delivery receive(Source source, Duration wait, Stop stop) throws JMSException {
        ReceiveOptions options = source.options(wait, stop);
        if (branch == null) {
            return receiveAlone(source.queue(), options);
        }
        if (!branch.isInBranch()) {
            throw new JMSException("the application server has not enlisted Handfast in its transaction");
        }
        Received received = Errors.checked(() -> branch.receive(source.queue(), options));
        return received == null ? null : new Delivery(received, null);
    }

    /** Rolls back after an exception of the bean, which decides what that counts. */
    Backoff.Ending fail(Delivery delivery, Throwable cause) throws JMSException {
        if (isInBranch()) {
            return branch.rollback(cause);
        }
        delivery.abandon(cause);
        return delivery.own() == null ? Backoff.Ending.DONE : delivery.own().ending();
    }

    /** Rolls back without a count. {@code delivery} is null if the receive has thrown. */
    void release(Delivery delivery, Throwable cause) throws JMSException {
        if (isInBranch()) {
            branch.setRollbackOnly(cause, Blame.NONE);
        } else if (delivery != null) {
            delivery.release();
        }
    }

    private boolean isInBranch() {
        return branch != null && branch.isInBranch() && !branch.hasLostBranch();
    }

    @Override
    void close() {
        if (branch != null) {
            branch.close();
        }
    }
}
