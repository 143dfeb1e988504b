package handfast.jms;

import jakarta.jms.IllegalStateException;
import java.util.Locale;

/** Which kinds of destination a connection or session serves. Only those of the two older APIs are restricted. */
enum Domain {
    BOTH, QUEUES, TOPICS;

    void check(Domain needed) throws IllegalStateException {
        if (this != BOTH && this != needed) {
            throw new IllegalStateException("this connection or session was created only for "
                    + name().toLowerCase(Locale.ROOT) + "; use createConnection() and createSession()");
        }
    }
}
