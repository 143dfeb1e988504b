package handfast;

import java.time.Duration;

/**
 * A lease under which only its own transactions can receive from a queue. A background thread renews it until
 * {@link #close}. See {@link Handfast#openExclusive}.
 */
public final class ExclusiveReader implements AutoCloseable {
    /** A lease lasts a little longer than so many of the server's keep-alive intervals (P23). */
    private static final int KEEP_ALIVES_MISSED = 3;

    private final String queue;
    /** The server binds the lease to this session, so the reader lends it to one transaction at a time. */
    private final Session session;
    private boolean lent;

    private ExclusiveReader(String queue, Session session) {
        this.queue = queue;
        this.session = session;
    }

    static ExclusiveReader open(Server server, String queue, long waitMs) {
        Session session = server.session();
        try {
            Encoder request =
                new Encoder().text(Wire.OpenExclusive.QUEUE, queue).number(Wire.OpenExclusive.WAIT_MS, waitMs);
            if (session.askWhile(Ask.OPEN_EXCLUSIVE, request, Clock.FOREVER, () -> true) == null) {
                throw new WaitInterruptedException();
            }
        } catch (RuntimeException error) {
            session.close();
            throw error;
        }
        Server.background("lease", () -> renew(session));
        return new ExclusiveReader(queue, session);
    }

    private static void renew(Session session) {
        long interval = session.welcome().number(Wire.Welcome.KEEP_ALIVE_MS);
        try {
            while (!session.isClosed()) {
                long renewedAt = Clock.now();
                session.keepAlive();
                Clock.pause(Math.max(1, interval / KEEP_ALIVES_MISSED));
                if (Clock.now() - renewedAt >= KEEP_ALIVES_MISSED * interval) {
                    // The process stood still, and another reader may have the queue.
                    session.close();
                }
            }
        } catch (RequestException lost) {
            session.close();
        }
    }

    /** Returns whether the lease is still held, as far as this client knows. If it is lost, open a new reader. */
    public synchronized boolean isHeld() {
        return lent ? !session.isClosed() : session.isFit();
    }

    /** Creates a transaction that can receive from the queue. A reader runs one at a time. */
    public Transaction begin() {
        return begin(Handfast.TIMEOUT);
    }

    /** The same with a timeout. */
    public Transaction begin(Duration timeout) {
        long timeoutMs = Clock.millis("timeout", timeout);
        return new Transaction(new Work(session.server(), timeoutMs, this::lend, this::takeBack));
    }

    private synchronized Session lend() {
        if (lent) {
            throw new IllegalStateException("an exclusive reader runs one transaction at a time; end the other first");
        }
        if (!isHeld()) {
            throw new IllegalStateException(
                "the exclusive reader of " + queue + " is closed or has lost its lease; open a new one");
        }
        lent = true;
        return session;
    }

    private synchronized void takeBack(Session used) {
        if (!used.isIdle()) {
            used.close();
        }
        lent = false;
    }

    /** Releases the lease, and rolls back a transaction that is still active. */
    @Override
    public void close() {
        try {
            lend().ask(Ask.CLOSE_EXCLUSIVE, new Encoder().text(Wire.CloseExclusive.QUEUE, queue), Session.PATIENCE);
        } catch (IllegalStateException | RequestException ignored) {
            // The lease ends when the server sees the disconnect.
        } finally {
            session.close();
        }
    }
}
