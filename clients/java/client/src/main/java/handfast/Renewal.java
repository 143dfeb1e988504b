package handfast;

import java.io.IOException;
import java.util.concurrent.locks.LockSupport;

/** Hands each new token in {@code HANDFAST_KEY_FILE} to an open session (S41). */
final class Renewal {
    private static final long READ_INTERVAL_NS = 1_000_000_000;
    /** A renewal has no response, so it is repeated in case the server could not verify the token yet. */
    private static final long REPEATED_AFTER = 20_000;

    private Renewal() { }

    /** Runs until the link is closed. It has no reference to the session, so that a forgotten one is collected. */
    static void start(Link link, String first) {
        Server.background("renewal", () -> {
            try {
                run(link, first);
            } catch (IOException error) {
                // A part of the request may have been written. The session's caller reports the loss.
                link.close();
            }
        });
    }

    private static void run(Link link, String first) throws IOException {
        String sent = first;
        long sentAt = Clock.now();
        while (link.isOpen() && !Thread.interrupted()) {
            String token = SecretFiles.accessKeyOr(sent);
            if (SecretFiles.isToken(token) && (!token.equals(sent) || Clock.now() - sentAt >= REPEATED_AFTER)) {
                link.write(Ask.RENEW_TOKEN.frames(0, new Encoder().text(Wire.RenewToken.TOKEN, token)).delimited());
                sent = token;
                sentAt = Clock.now();
            }
            LockSupport.parkNanos(READ_INTERVAL_NS);
        }
    }
}
