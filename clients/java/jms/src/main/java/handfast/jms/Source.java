package handfast.jms;

import handfast.ReceiveOptions;
import handfast.Stop;
import java.time.Duration;

/**
 * Where a consumer gets its messages.
 *
 * @param key the order key that its selector asks for, or null
 * @param selector the selector of its receives, or null
 * @param release ends what exists only for this consumer; it does not throw
 * @param check notices the end of its subscription, or is null for a queue that the program has named
 * @param renewal makes another source when the subscription has ended, or is null
 */
record Source(String queue, byte[] key, String selector, Runnable release, SubscriptionCheck check,
        Errors.Call<Source> renewal) {
    /** The queue of a subscription. */
    Source(String queue, Runnable release, SubscriptionCheck check, Errors.Call<Source> renewal) {
        this(queue, null, null, release, check, renewal);
    }

    /** A queue that the program has named. */
    Source(String queue, byte[] key, String selector) {
        this(queue, key, selector, () -> {}, null, null);
    }

    boolean takesAnyMessage() {
        return key == null && selector == null;
    }

    ReceiveOptions options(Duration wait, Stop stop) {
        ReceiveOptions options = ReceiveOptions.waiting(wait).withStop(stop);
        return key != null ? options.withKey(key) : selector != null ? options.withSelector(selector) : options;
    }
}
