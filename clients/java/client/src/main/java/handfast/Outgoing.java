package handfast;

import java.util.List;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;

/** The messages of one send, which can be attempted repeatedly. */
final class Outgoing {
    /** The server's limit for one send outside of a transaction. */
    private static final int MESSAGES_MAX = 1_000;

    /** For each queue of a list, or for the one queue. */
    private final List<Copies> copies;
    private final int perQueue;
    private long waitsUntil;
    private boolean requested;

    Outgoing(String queue, List<Message> messages, SendOptions options) {
        copies = Copies.of(queue, messages);
        perQueue = messages.size();
        waitsUntil = Clock.now() + options.waitMs;
    }

    void giveUpAt(long until) {
        waitsUntil = Math.min(waitsUntil, until);
    }

    /**
     * Sends the messages, with the fields of {@code Send} that {@code head} gives. Returns null if the thread is
     * interrupted, or {@code wanted} turns false, during a wait for capacity.
     */
    Sent send(Session session, Supplier<Encoder> head, int row, BooleanSupplier wanted) {
        while (true) {
            requested = false;
            // A refusal discards the staged bodies.
            Encoder request = head.get().messages(Wire.Send.MESSAGES, Bodies.stage(session, copies, row));
            requested = true;
            try {
                return Sent.of(session.ask(Ask.SEND, request), count()).first(perQueue);
            } catch (RefusedException error) {
                if (error.code() != RefusedException.QUEUE_FULL || Clock.now() >= waitsUntil) {
                    throw error;
                }
            }
            requested = false;
            for (Copies each : copies) {
                Encoder room = new Encoder().text(Wire.AskRoom.QUEUE, each.queue())
                    .number(Wire.AskRoom.MESSAGES, perQueue).number(Wire.AskRoom.BYTES, each.storedBytes())
                    .number(Wire.AskRoom.WAIT_MS, Math.max(1, waitsUntil - Clock.now()));
                if (session.askWhile(Ask.ASK_ROOM, room, Clock.FOREVER, wanted) == null) {
                    return null;
                }
            }
        }
    }

    private int count() {
        return copies.size() * perQueue;
    }

    /** Sends the messages in a transaction of their own. */
    Sent sendAlone(Server server, SendOptions options) {
        if (options.once != null) {
            long patience = server.members().isCluster() ? Session.PATIENCE : 0;
            return sendIdempotent(server, () -> new Encoder().text(Wire.Send.ONCE, options.once), patience);
        }
        try {
            return attempt(server, () -> new Encoder().flag(Wire.Send.EXPRESS, options.express), options.express);
        } catch (RequestException error) {
            advise(error);
            if (options.express && error instanceof ConnectionLostException) {
                server.closeExpress();
                error.notRetryable("the last express messages before it may be lost");
            }
            throw error;
        }
    }

    /** The same over a given session, without waiting for capacity. {@code once} may be null. */
    Sent sendAlone(Session session, String once) {
        try {
            return send(session, () -> new Encoder().text(Wire.Send.ONCE, once), 0, () -> true);
        } catch (RequestException error) {
            throw once == null ? advise(error) : error;
        }
    }

    private RequestException advise(RequestException error) {
        return requested ? error.notRetryableIfDone("the send may have taken effect") : error;
    }

    /** Repeats a send that the server deduplicates until it is answered, for some time after the first failure. */
    Sent sendIdempotent(Server server, Supplier<Encoder> head, long patienceMs) {
        RequestException lost = null;
        long until = 0;
        for (long pause = 0;;) {
            try {
                return attempt(server, head, false);
            } catch (RequestException error) {
                if (!error.isRetryable() || !error.mayHaveHappened() && !(error instanceof UnreachableException)) {
                    throw error;
                }
                lost = error.mayHaveHappened() ? error : lost;
                until = pause == 0 ? Clock.now() + patienceMs : until;
                pause = server.nextPause(pause);
                if (Clock.now() + pause >= until || Thread.currentThread().isInterrupted()) {
                    // The caller has to learn that an earlier attempt may have succeeded.
                    throw lost == null ? error : lost;
                }
            }
            Clock.pause(pause);
        }
    }

    private Sent attempt(Server server, Supplier<Encoder> head, boolean express) {
        if (count() > MESSAGES_MAX) {
            throw new RefusedException(RefusedException.TOO_LARGE, count() + " messages are too many for one "
                + "send, at most " + MESSAGES_MAX + "; send fewer at a time, or inside a transaction");
        }
        Session session = express ? server.expressSession() : server.session();
        try {
            Sent sent = send(session, head, 0, () -> true);
            if (sent == null) {
                throw new WaitInterruptedException();
            }
            return sent;
        } finally {
            if (!requested && count() > 1) {
                // The server drops the bodies that were staged before the failure.
                session.close();
            }
            if (express) {
                server.keepExpress(session);
            } else {
                server.keep(session);
            }
        }
    }
}
