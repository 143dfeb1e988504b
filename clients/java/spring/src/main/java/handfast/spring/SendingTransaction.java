package handfast.spring;

import handfast.Handfast;
import handfast.HandfastException;
import handfast.Message;
import handfast.Outcome;
import handfast.SendOptions;
import handfast.jms.OuterTransaction;
import java.sql.Connection;
import java.util.ArrayList;
import java.util.List;
import java.util.regex.Pattern;
import javax.sql.DataSource;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.core.Ordered;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.TransactionSynchronization;

/**
 * The sends of one Spring transaction that is not a listener's. Each is a call of {@link Handfast#within}, so that a
 * refusal reaches its caller, a savepoint undoes it, and it can come from any callback before the commit.
 */
final class SendingTransaction implements OuterTransaction, TransactionSynchronization {
    private static final Log LOG = LogFactory.getLog(SendingTransaction.class);
    private static final Pattern JPA_PROVIDER =
        Pattern.compile("org\\.(hibernate|eclipse\\.persistence|apache\\.openjpa|datanucleus)\\.");

    private record Prepared(Handfast client, String transactionId) { }

    private record Kept(Handfast client, String queue, Message message, SendOptions options) { }

    private final String resource;
    private final DataSource dataSource;
    private final boolean isReadOnly;
    private final List<Prepared> prepared = new ArrayList<>();
    /** A read-only transaction cannot store a marker row. Nor has it other rows, so its sends follow its commit. */
    private final List<Kept> kept = new ArrayList<>();
    private TransactionStatus status;
    private Object entityManager;
    private volatile boolean hasEnded;
    private RuntimeException failure;

    /** The status is null if the manager is not followed, and the entity manager also without JPA. */
    SendingTransaction(String resource, DataSource dataSource, boolean isReadOnly, TransactionStatus status,
            Object entityManager) {
        this.resource = resource;
        this.dataSource = dataSource;
        this.isReadOnly = isReadOnly;
        this.status = status;
        this.entityManager = entityManager;
    }

    /** Spring would not roll back after a {@code TransactionException} from a callback. */
    static RuntimeException rolledBackBy(Throwable failedSend) {
        return new IllegalStateException(
            "the transaction rolls back, because a send has failed: " + failedSend.getMessage(), failedSend);
    }

    @Override
    public void send(Handfast client, String queue, Message message, SendOptions options) {
        // A JPA provider runs its own callbacks after the commit, and before Spring's.
        hasEnded = hasEnded || !DatabaseTransaction.isOpen(entityManager);
        if (hasEnded) {
            awaitOutcomes();
            client.send(queue, message, options);
        } else if (isReadOnly) {
            kept.add(new Kept(client, queue, message, options));
        } else {
            HibernateHooks hibernate = DatabaseTransaction.hibernateOf(entityManager);
            if (entityManager != null && (hibernate == null || hibernate.flushesAtCommit()) && !isInJpaCallback()) {
                // The locks of the changed rows give the messages of two transactions the order of their changes.
                status.flush();
            }
            prepared.add(client.within(resource, new JdbcTemplate(dataSource)::execute, tx -> {
                tx.expectNoSavepoints();
                tx.send(queue, message, options);
                return new Prepared(client, tx.id());
            }));
        }
    }

    /** Returns whether the provider has called this thread's code, such as an entity listener, which must not flush. */
    private static boolean isInJpaCallback() {
        return StackWalker.getInstance()
            .walk(frames -> frames.anyMatch(frame -> JPA_PROVIDER.matcher(frame.getClassName()).lookingAt()));
    }

    @Override
    public boolean isOpen() {
        return !hasEnded;
    }

    @Override
    public void fail(Throwable cause) {
        if (hasEnded || failure != null || !DatabaseTransaction.isOpen(entityManager)) {
            return;
        }
        failure = rolledBackBy(cause);
        HibernateHooks hibernate = DatabaseTransaction.hibernateOf(entityManager);
        if (hibernate != null) {
            // The commit may have begun already, and Hibernate only logs the exception of an interceptor.
            hibernate.beforeCommit(() -> beforeCommit(isReadOnly));
        }
    }

    @Override
    public void beforeCommit(boolean readOnly) {
        if (failure != null) {
            throw failure;
        }
    }

    /** Follows Spring's callbacks, whose failed sends {@link #beforeCommit} precedes. */
    void beforeManagerCommits(Object committing) {
        if (committing == status) {
            beforeCommit(isReadOnly);
        }
    }

    @Override
    public int getOrder() {
        return Ordered.HIGHEST_PRECEDENCE;
    }

    @Override
    public void afterCommit() {
        hasEnded = true;
        if (!prepared.isEmpty() && entityManager == null) {
            Connection committed = DataSourceUtils.getConnection(dataSource);
            DatabaseTransaction.unlockSqlite(committed);
            DataSourceUtils.releaseConnection(committed, dataSource);
        }
        awaitOutcomes();
        kept.stream().map(Kept::client).distinct().forEach(client -> client.transaction(tx -> {
            kept.stream().filter(each -> each.client() == client)
                .forEach(each -> tx.send(each.queue(), each.message(), each.options()));
            return null;
        }));
    }

    @Override
    public void afterCompletion(int outcome) {
        hasEnded = true;
        status = null;
        entityManager = null;
        prepared.clear();
        kept.clear();
    }

    /** Keeps the caller's later sends from overtaking. The database has decided, so a failure here is no error. */
    private void awaitOutcomes() {
        try {
            for (Prepared each : prepared) {
                if (each.client().outcome(each.transactionId()).state() == Outcome.State.UNDECIDED) {
                    break;
                }
            }
        } catch (HandfastException error) {
            LOG.debug("The server will find the outcome of the sends by itself", error);
        }
        prepared.clear();
    }
}
