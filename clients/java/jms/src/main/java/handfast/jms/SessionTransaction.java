package handfast.jms;

import handfast.SqlExecutor;
import handfast.Transaction;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import java.util.Objects;

/**
 * Ties the transaction of a transacted session to that of a database, as {@link Transaction#within} does. It is meant
 * for listener containers, such as that of {@code handfast-spring}. The session's {@code commit} follows the database's
 * commit, and learns the outcome. The methods throw the unchecked exceptions of {@link Transaction}.
 */
public final class SessionTransaction {
    private final LocalWork work;
    private Transaction enlisted;

    private SessionTransaction(LocalWork work) {
        this.work = work;
    }

    /**
     * Finds the session through a message that it has received, because pools wrap sessions.
     *
     * @throws JMSException unless the message is from a transacted session of this provider, without XA
     */
    public static SessionTransaction of(Message received) throws JMSException {
        if (received instanceof JmsMessage own && own.session() != null
                && own.session().work() instanceof LocalWork work && work.sendsInTransaction()) {
            return new SessionTransaction(work);
        }
        throw new JMSException("the message is not from a transacted session of a HandfastConnectionFactory; "
                + "use that factory, without XA");
    }

    /** See {@link Transaction#enlistWithin}. */
    public void enlistWithin(String resource, SqlExecutor executor) {
        enlisted = work.enlistWithin(resource, executor);
    }

    /** See {@link Transaction#prepareWithin}. */
    public void prepareWithin() {
        if (enlisted == null) {
            throw new IllegalStateException("there is nothing to prepare; enlistWithin must succeed first");
        }
        work.urgently(enlisted::prepareWithin);
    }

    /** Rolls back the session, with the blame that {@link Transaction#rollback(Throwable)} finds in the exception. */
    public void rollback(Throwable cause) {
        work.rollback(Objects.requireNonNull(cause, "cause"));
    }
}
