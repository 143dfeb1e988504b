package handfast;

import java.util.function.Consumer;

/** A connection that reports its own loss. See {@link Handfast#watch}. */
public final class Watch implements AutoCloseable {
    private final Server server;
    private final Consumer<? super RequestException> listener;
    private volatile Session session;
    private volatile boolean closed;

    Watch(Server server, Consumer<? super RequestException> listener) {
        this.server = server;
        this.listener = listener;
        session = server.connect();
        Server.background("watch", this::run);
    }

    private void run() {
        while (!closed) {
            RequestException loss = session.awaitLoss();
            try {
                if (!closed) {
                    listener.accept(loss);
                }
            } catch (RuntimeException error) {
                Server.LOG.log(System.Logger.Level.WARNING, "the listener for lost connections has failed", error);
            }
            reconnect();
        }
        session.close();
    }

    private void reconnect() {
        for (long pause = server.nextPause(0); !closed; pause = server.nextPause(pause)) {
            Clock.pause(pause);
            try {
                session = server.connect();
                return;
            } catch (RequestException error) {
                Server.LOG.log(System.Logger.Level.DEBUG, error.getMessage());
            }
        }
    }

    /** Returns false from a loss until the connection is back, and after {@link #close}. */
    public boolean isConnected() {
        return !closed && !session.isClosed();
    }

    /** Closes the connection. It does not wait for a listener that is running. */
    @Override
    public void close() {
        closed = true;
        session.close();
    }
}
