package handfast.jms;

import java.util.function.BooleanSupplier;

/** Waits for close and commit, which must complete even if their thread is interrupted. */
final class Monitors {
    private Monitors() {}

    /** The caller holds the monitor. An interrupt does not end the wait, and its flag stays set. */
    static void await(Object monitor, BooleanSupplier done) {
        await(monitor, done, Deadline.never());
    }

    /** The same with a deadline. Returns false if that has come first. */
    static boolean await(Object monitor, BooleanSupplier done, Deadline deadline) {
        boolean interrupted = false;
        while (!done.getAsBoolean() && !deadline.hasPassed()) {
            try {
                monitor.wait(Math.max(1, deadline.left().toMillis()));
            } catch (InterruptedException interrupt) {
                interrupted = true;
            }
        }
        if (interrupted) {
            Thread.currentThread().interrupt();
        }
        return done.getAsBoolean();
    }
}
