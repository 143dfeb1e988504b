package handfast.jms;

import handfast.Handfast;
import handfast.Received;
import handfast.SendOptions;
import handfast.Stop;
import handfast.XaSession;
import jakarta.jms.JMSException;
import java.time.Duration;

/**
 * The work of a session from an application server's connection factory. Each operation borrows a connection from the
 * server's pool, which enlists it. So an operation belongs to the calling thread's transaction, even if a bean has kept
 * the session from an earlier one.
 */
final class ContainerWork extends Work {
    private final Errors.Call<PooledConnection.Handle> pool;

    ContainerWork(Handfast client, Errors.Call<PooledConnection.Handle> pool) {
        super(client);
        this.pool = pool;
    }

    @Override
    Delivery receive(Source source, Duration wait, Stop stop) throws JMSException {
        try (PooledConnection.Handle handle = pool.call()) {
            XaSession branch = handle.session();
            if (branch.isInBranch()) {
                Received received = Errors.checked(() -> branch.receive(source.queue(), source.options(wait, stop)));
                return received == null ? null : new Delivery(received, null);
            }
        }
        return super.receive(source, wait, stop);
    }

    @Override
    void refuse(Delivery delivery, JMSException cause) throws JMSException {
        super.refuse(delivery, cause);
        failBranch(cause);
    }

    @Override
    void failBranch(JMSException cause) throws JMSException {
        try (PooledConnection.Handle handle = pool.call()) {
            XaSession branch = handle.session();
            if (branch.isInBranch() && !branch.hasLostBranch()) {
                Errors.runChecked(() -> branch.setRollbackOnly(cause));
            }
        }
    }

    @Override
    String send(String queue, handfast.Message message, SendOptions options, boolean timed) throws JMSException {
        try (PooledConnection.Handle handle = pool.call()) {
            XaSession branch = handle.session();
            if (branch.isInBranch()) {
                return Errors.checked(() -> branch.send(queue, message, options));
            }
        }
        return super.send(queue, message, options, timed);
    }
}
