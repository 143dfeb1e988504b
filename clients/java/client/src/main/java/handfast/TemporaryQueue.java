package handfast;

import java.util.Map;

/**
 * A queue with a name that the server has drawn. It has a connection of its own, and ends with it: when it or its
 * client is closed, or when the server restarts or fails over. See {@link Handfast#createTemporaryQueue}.
 */
public final class TemporaryQueue implements AutoCloseable {
    private final Session session;
    private final String name;
    private boolean closed;

    TemporaryQueue(Server server, Map<String, String> settings) {
        session = server.session();
        try {
            name = create(session, settings);
        } catch (RuntimeException error) {
            server.keep(session);
            throw error;
        }
        server.owners().add(session);
    }

    static String create(Session session, Map<String, String> settings) {
        Encoder request = new Encoder().messages(Wire.CreateTemporaryQueue.SETTINGS, QueueInfo.encode(settings));
        return session.ask(Ask.CREATE_TEMPORARY_QUEUE, request).text(Wire.TemporaryQueue.NAME);
    }

    /** Returns the name, which senders and receivers use like that of any queue. */
    public String name() {
        return name;
    }

    /** Returns false once the queue is closed, or its connection is known to be lost. It makes no request. */
    public synchronized boolean isOpen() {
        return !closed && session.isFit();
    }

    /** Deletes the queue with its messages. */
    @Override
    public synchronized void close() {
        // After the first close, the session may own another queue.
        if (!closed && session.server().owners().remove(session)) {
            closed = true;
            try {
                session.ask(Ask.DELETE_QUEUE, new Encoder().text(Wire.DeleteQueue.NAME, name), Session.PATIENCE);
                session.server().keep(session);
            } catch (RequestException gone) {
                session.close();
            }
        }
    }
}
