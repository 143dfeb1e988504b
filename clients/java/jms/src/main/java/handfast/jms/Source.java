package handfast.jms;

import handfast.ReceiveOptions;
import handfast.Stop;
import java.time.Duration;

/**
 * Where a consumer gets its messages.
 *
 * @param key the order key that its selector asks for, or null
 * @param release ends what exists only for this consumer; it does not throw
 * @param check precedes each receive, and throws InvalidDestinationException if the queue has been replaced
 * @param renewal makes another source when the queue has ended with a lost connection, or is null
 */
record Source(String queue, byte[] key, Runnable release, Errors.Action check, Errors.Call<Source> renewal) {
    Source(String queue, byte[] key, Runnable release) {
        this(queue, key, release, () -> {}, null);
    }

    ReceiveOptions options(Duration wait, Stop stop) {
        ReceiveOptions options = ReceiveOptions.waiting(wait).withStop(stop).inOrder();
        return key == null ? options : options.withKey(key);
    }
}
