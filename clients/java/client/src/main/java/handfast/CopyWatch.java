package handfast;

import java.sql.SQLException;
import java.util.Arrays;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/**
 * Fails the write of a send row that waits for the end of a COPY. PostgreSQL's driver waits without a limit, even on
 * the COPY's own thread. Only the thread's stack shows that, because a framework may hide the connection.
 */
final class CopyWatch {
    private static final long PERIOD_MS = 250;
    /** The common pool may be the one that waits. */
    private static final ScheduledThreadPoolExecutor TIMER =
        new ScheduledThreadPoolExecutor(1, Thread.ofVirtual().name("handfast-copy-watch").factory());

    static {
        TIMER.setRemoveOnCancelPolicy(true);
        TIMER.setKeepAliveTime(1, TimeUnit.SECONDS);
        TIMER.allowCoreThreadTimeOut(true);
    }

    private final Thread thread = Thread.currentThread();
    private boolean hasEnded;
    private boolean hasInterrupted;

    private CopyWatch() { }

    static void writeRow(SendRows.Database database, int row) throws SQLException {
        var watch = new CopyWatch();
        Future<?> timer = TIMER.scheduleWithFixedDelay(watch::look, PERIOD_MS, PERIOD_MS, TimeUnit.MILLISECONDS);
        try {
            database.writeRow(row);
        } finally {
            timer.cancel(false);
            watch.end();
        }
    }

    private synchronized void look() {
        if (!hasEnded && Arrays.stream(thread.getStackTrace()).anyMatch(
            frame -> frame.getMethodName().equals("waitOnLock") && frame.getClassName().contains("postgresql."))) {
            hasInterrupted = true;
            thread.interrupt();
        }
    }

    /** Its exception replaces the driver's, which speaks only of the interrupt. */
    private synchronized void end() throws SQLException {
        hasEnded = true;
        if (hasInterrupted) {
            Thread.interrupted();
            throw new SQLException("the connection is busy with a COPY; write or read the rows first");
        }
    }
}
