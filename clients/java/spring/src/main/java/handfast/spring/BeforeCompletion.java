package handfast.spring;

import java.util.List;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ReflectionUtils;

/**
 * Runs the {@code beforeCompletion} callbacks of a commit in place of Spring. Spring only logs their exceptions, and
 * has no later callback that could prepare their sends or stop the commit.
 */
final class BeforeCompletion implements TransactionSynchronization {
    /** Spring's own round of {@code beforeCompletion} finds only this object, which registers these again. */
    private final List<TransactionSynchronization> finished = TransactionSynchronizationManager.getSynchronizations();

    private BeforeCompletion() { }

    /** Belongs in the last {@code beforeCommit}. Runs every callback, and then throws the first exception. */
    static void runNow() {
        Throwable first = null;
        for (TransactionSynchronization callback : TransactionSynchronizationManager.getSynchronizations()) {
            try {
                callback.beforeCompletion();
            } catch (Throwable error) {
                if (first == null) {
                    first = error;
                } else if (error != first) {
                    first.addSuppressed(error);
                }
            }
        }
        replaceAll(List.of(new BeforeCompletion()));
        if (first != null) {
            ReflectionUtils.rethrowRuntimeException(first);
        }
    }

    @Override
    public void beforeCompletion() {
        replaceAll(finished);
    }

    private static void replaceAll(List<TransactionSynchronization> callbacks) {
        TransactionSynchronizationManager.clearSynchronization();
        TransactionSynchronizationManager.initSynchronization();
        callbacks.forEach(TransactionSynchronizationManager::registerSynchronization);
    }
}
