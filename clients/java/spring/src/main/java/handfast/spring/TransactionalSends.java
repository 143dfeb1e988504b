package handfast.spring;

import handfast.Handfast;
import handfast.Message;
import handfast.SendOptions;
import handfast.jms.HandfastConnectionFactory;
import handfast.jms.OuterTransaction;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.WeakHashMap;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Makes JMS sends, such as those of a {@code JmsTemplate}, commit with the calling thread's Spring transaction at one
 * registered database, and refuses them in any other. It needs Spring 6.1 or later.
 */
public final class TransactionalSends {
    private final String resource;
    private final Supplier<DataSource> dataSource;
    /**
     * The transactions by their {@code ConnectionHolder}, which Spring unbinds while one is suspended. An entry must
     * outlast the last callback, so it goes with its holder. It is empty for a listener, whose session takes the sends.
     */
    private final ThreadLocal<Map<Object, Optional<SendingTransaction>>> transactions =
        ThreadLocal.withInitial(WeakHashMap::new);

    /** The data source is that of the database which is registered as {@code resource}. */
    public TransactionalSends(String resource, Supplier<DataSource> dataSource) {
        this.resource = Objects.requireNonNull(resource, "resource");
        Objects.requireNonNull(dataSource, "dataSource");
        this.dataSource = () -> DatabaseTransaction.managed(dataSource.get());
    }

    /** Takes the sends of this factory's new connections. */
    public void addFactory(HandfastConnectionFactory factory) {
        factory.sendInOuterTransactions(this::current);
    }

    /** The same only for the transactions that an atomic listener begins, as with {@code REQUIRES_NEW}. */
    public void addFactoryForListeners(HandfastConnectionFactory factory) {
        factory.sendInOuterTransactions(() -> Services.isInDelivery() ? current() : null);
    }

    /**
     * Follows a manager's transactions from their beginning. Otherwise a first send could not tell whether it comes
     * from an {@code afterCommit} callback. The manager of another database has no effect.
     */
    public void addManager(AbstractPlatformTransactionManager manager) {
        manager.addListener(new TransactionExecutionListener() {
            @Override
            public void afterBegin(TransactionExecution transaction, Throwable failure) {
                Object holder = TransactionSynchronizationManager.getResource(dataSource.get());
                if (failure == null && holder != null && !LazyResources.isLazy(holder)) {
                    follow(holder, (TransactionStatus) transaction, DatabaseTransaction.findEntityManager(manager));
                }
            }

            @Override
            public void beforeCommit(TransactionExecution transaction) {
                Object holder = TransactionSynchronizationManager.getResource(dataSource.get());
                transactions.get().getOrDefault(holder, Optional.empty())
                    .ifPresent(followed -> followed.beforeManagerCommits(transaction));
            }
        });
    }

    private OuterTransaction current() {
        Object holder = TransactionSynchronizationManager.getResource(dataSource.get());
        if (LazyResources.isLazy(holder)) {
            return null;
        }
        // A DataSourceTransactionManager that was never added marks its holder. Other holders may have no transaction.
        boolean isMarked = holder != null
            && Boolean.TRUE.equals(new DirectFieldAccessor(holder).getPropertyValue("transactionActive"));
        if (isMarked) {
            follow(holder, null, null);
        }
        if (transactions.get().containsKey(holder)) {
            return transactions.get().get(holder).orElse(null);
        }
        // Spring ends the synchronization before afterCompletion, in which the AFTER_COMMIT events run.
        boolean isMissed = TransactionSynchronizationManager.isActualTransactionActive()
            ? TransactionSynchronizationManager.isSynchronizationActive() : isMarked;
        return isMissed && !WithinContainer.isInListenersTransaction() ? new OtherTransaction() : null;
    }

    private void follow(Object holder, TransactionStatus status, Object entityManager) {
        if (transactions.get().containsKey(holder) || !TransactionSynchronizationManager.isSynchronizationActive()) {
            return;
        }
        if (WithinContainer.isInListenersTransaction()) {
            transactions.get().put(holder, Optional.empty());
            return;
        }
        SendingTransaction transaction = new SendingTransaction(resource, dataSource.get(),
            TransactionSynchronizationManager.isCurrentTransactionReadOnly(), status, entityManager);
        TransactionSynchronizationManager.registerSynchronization(transaction);
        transactions.get().put(holder, Optional.of(transaction));
    }

    /** A transaction that no send can join. */
    private final class OtherTransaction implements OuterTransaction {
        @Override
        public void send(Handfast client, String queue, Message message, SendOptions options) {
            throw new IllegalStateException("a send to " + queue + " cannot commit with the current Spring "
                + "transaction. That needs a transaction manager that is a bean, uses the DataSource of " + resource
                + ", and has synchronization on. To send at once, use the bean ImmediateSends");
        }

        @Override
        public boolean isOpen() {
            return true;
        }

        @Override
        public void fail(Throwable cause) {
            // No manager of this transaction is known.
        }
    }
}
