package handfast.jms;

import handfast.Handfast;
import handfast.Message;
import handfast.SendOptions;
import handfast.SqlExecutor;
import jakarta.jms.JMSException;
import java.util.LinkedHashSet;
import java.util.Set;

/**
 * The sends after a listener's prepare, from callbacks that its container cannot run earlier. Each has a marker row of
 * its own in the database's transaction, and so commits with it.
 */
final class LateSends extends Work {
    private final String resource;
    private final SqlExecutor executor;
    /** The transactions whose messages the server may not have committed yet. */
    private final Set<String> undecided = new LinkedHashSet<>();

    LateSends(Handfast client, String resource, SqlExecutor executor) {
        super(client);
        this.resource = resource;
        this.executor = executor;
    }

    @Override
    boolean sendsInTransaction() {
        return true;
    }

    @Override
    boolean defersSends() {
        return true;
    }

    @Override
    String send(String queue, Message message, SendOptions options, boolean timed) throws JMSException {
        undecided.add(Errors.checked(() -> client.within(resource, executor, tx -> {
            tx.expectNoSavepoints();
            tx.send(queue, message, options);
            return tx.id();
        })));
        return null;
    }

    /** Follows the end of the database's transaction, so that no later send overtakes those that commit with it. */
    void awaitOutcomes() throws JMSException {
        Errors.runChecked(() -> undecided.forEach(client::outcome));
        undecided.clear();
    }
}
