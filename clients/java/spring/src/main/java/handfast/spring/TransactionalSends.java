package handfast.spring;

import handfast.jms.HandfastConnectionFactory;
import handfast.jms.OuterTransaction;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.WeakHashMap;
import java.util.function.Supplier;
import javax.sql.DataSource;
import org.springframework.beans.DirectFieldAccessor;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionExecution;
import org.springframework.transaction.TransactionExecutionListener;
import org.springframework.transaction.support.AbstractPlatformTransactionManager;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/**
 * Makes JMS sends, such as those of a {@code JmsTemplate}, commit with the calling thread's Spring transaction at one
 * registered database. It needs Spring 6.1 or later.
 */
public final class TransactionalSends {
    private final String resource;
    private final Supplier<DataSource> dataSource;
    /**
     * The transactions by their {@code ConnectionHolder}, which Spring unbinds while one is suspended. An entry must
     * outlast the last callback, so it goes with its holder. It is empty for a listener, whose session takes the sends.
     */
    private final ThreadLocal<Map<Object, Optional<OuterTransaction>>> transactions =
        ThreadLocal.withInitial(WeakHashMap::new);

    /** The data source is that of the database which is registered as {@code resource}. */
    public TransactionalSends(String resource, Supplier<DataSource> dataSource) {
        this.resource = Objects.requireNonNull(resource, "resource");
        this.dataSource = Objects.requireNonNull(dataSource, "dataSource");
    }

    /** Takes the sends of this factory's new connections. */
    public void addFactory(HandfastConnectionFactory factory) {
        factory.sendInOuterTransactions(this::current);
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
                if (failure == null && holder != null) {
                    follow(holder, manager);
                }
            }
        });
    }

    private OuterTransaction current() {
        Object holder = TransactionSynchronizationManager.getResource(dataSource.get());
        if (holder == null) {
            return null;
        }
        // A DataSourceTransactionManager that was never added marks its holder. Other holders may have no transaction.
        if (!transactions.get().containsKey(holder)
                && Boolean.TRUE.equals(new DirectFieldAccessor(holder).getPropertyValue("transactionActive"))) {
            follow(holder, null);
        }
        return transactions.get().getOrDefault(holder, Optional.empty()).orElse(null);
    }

    private void follow(Object holder, PlatformTransactionManager manager) {
        if (transactions.get().containsKey(holder) || !TransactionSynchronizationManager.isSynchronizationActive()) {
            return;
        }
        if (WithinContainer.TRANSACTION_NAME.equals(TransactionSynchronizationManager.getCurrentTransactionName())) {
            transactions.get().put(holder, Optional.empty());
            return;
        }
        SendingTransaction transaction = new SendingTransaction(resource, dataSource.get(),
            TransactionSynchronizationManager.isCurrentTransactionReadOnly(),
            manager == null ? null : DatabaseTransaction.findEntityManager(manager));
        TransactionSynchronizationManager.registerSynchronization(transaction);
        transactions.get().put(holder, Optional.of(transaction));
    }
}
