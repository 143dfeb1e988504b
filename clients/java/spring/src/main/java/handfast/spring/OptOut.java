package handfast.spring;

import jakarta.jms.JMSException;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.transaction.support.DefaultTransactionStatus;

/**
 * Runs a listener that has opted out as if it had no annotation. For {@code NOT_SUPPORTED}, Spring would start a
 * synchronization, which keeps the first connection and entity manager, and so their tenant.
 */
final class OptOut {
    /** Set until Spring has applied the listener's annotation. */
    private static final ThreadLocal<Boolean> IS_PENDING = new ThreadLocal<>();

    private OptOut() { }

    static void invoke(Delivery.Listener listener) throws JMSException {
        IS_PENDING.set(true);
        try {
            listener.invoke();
        } finally {
            IS_PENDING.remove();
        }
    }

    static void beforeSynchronization(DefaultTransactionStatus status) {
        if (!status.hasTransaction() && status.isNewSynchronization() && IS_PENDING.get() != null) {
            IS_PENDING.remove();
            // Spring has a setting only for the whole manager.
            new DirectFieldAccessor(status).setPropertyValue("newSynchronization", false);
        }
    }
}
