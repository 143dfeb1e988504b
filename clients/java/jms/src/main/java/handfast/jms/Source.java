package handfast.jms;

import handfast.ReceiveOptions;
import handfast.Stop;
import java.time.Duration;

/**
 * Where a consumer gets its messages.
 *
 * @param key the order key that its selector asks for, or null
 * @param release ends what exists only for this consumer; it does not throw
 */
record Source(String queue, byte[] key, Runnable release) {
    ReceiveOptions options(Duration wait, Stop stop) {
        ReceiveOptions options = ReceiveOptions.waiting(wait).withStop(stop);
        return key == null ? options : options.withKey(key);
    }
}
