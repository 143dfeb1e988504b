package handfast.spring;

import handfast.Blame;
import handfast.jms.SessionTransaction;
import jakarta.jms.JMSException;
import java.util.Arrays;
import java.util.concurrent.CancellationException;
import java.util.function.BooleanSupplier;
import org.springframework.jms.listener.adapter.ListenerExecutionFailedException;
import org.springframework.messaging.handler.invocation.InvocableHandlerMethod;
import org.springframework.transaction.TransactionSystemException;

/**
 * Tells a running listener that it should stop. A call is cancelled at its timeout, when it has lost its message, and
 * when a shutdown stops waiting for it. Its thread is then interrupted, and it commits nothing even if it returns.
 */
public final class ListenerCall {
    private static final ThreadLocal<ListenerCall> CURRENT = new ThreadLocal<>();

    private record Cancellation(Blame blame, String reason) { }

    final SessionTransaction transaction;
    private final boolean blamesConversions;
    private final BooleanSupplier isStopping;
    private final Thread thread = Thread.currentThread();
    private volatile Cancellation cancellation;
    /** The commit or rollback has begun, which no interrupt may disturb. */
    private volatile boolean isEnding;

    ListenerCall(SessionTransaction transaction, boolean blamesConversions, BooleanSupplier isStopping) {
        this.transaction = transaction;
        this.blamesConversions = blamesConversions;
        this.isStopping = isStopping;
    }

    /**
     * Returns the call on this thread. Other threads may use the result.
     *
     * @throws IllegalStateException outside of a listener of a {@link HandfastListenerContainerFactory}
     */
    public static ListenerCall current() {
        ListenerCall call = CURRENT.get();
        if (call == null) {
            throw new IllegalStateException("this thread runs no listener of a HandfastListenerContainerFactory");
        }
        return call;
    }

    /** Stays true if a library has swallowed the interrupt. */
    public boolean isCancelled() {
        return cancellation != null;
    }

    /** Returns whether the container is stopping. The call can still commit, unless it is cancelled. */
    public boolean isStopping() {
        return isStopping.getAsBoolean();
    }

    void bindThread() {
        CURRENT.set(this);
    }

    void end() {
        beginEnding();
        CURRENT.remove();
    }

    boolean isEnding() {
        return isEnding;
    }

    synchronized void cancel(Blame blame, String reason) {
        if (!isEnding && cancellation == null) {
            cancellation = new Cancellation(blame, reason);
            thread.interrupt();
        }
    }

    private synchronized void beginEnding() {
        if (isEnding) {
            return;
        }
        // Spring interrupts the listeners of a container that it destroys.
        if (thread.isInterrupted() && isStopping()) {
            cancel(Blame.NONE, "its container is shutting down");
        }
        isEnding = true;
        if (isCancelled()) {
            Thread.interrupted();
        }
    }

    /** Calls the listener, whose result a cancellation replaces. */
    void invoke(Delivery.Listener listener) throws JMSException {
        try {
            if (!isCancelled()) {
                listener.invoke();
            }
        } catch (JMSException | RuntimeException error) {
            beginEnding();
            if (isCancelled()) {
                CancellationException cancelled = cancellationError();
                cancelled.addSuppressed(error);
                throw cancelled;
            }
            throw error;
        } finally {
            beginEnding();
        }
        checkNotCancelled();
    }

    void checkNotCancelled() {
        if (isCancelled()) {
            throw cancellationError();
        }
    }

    private CancellationException cancellationError() {
        return new CancellationException("The listener was cancelled: " + cancellation.reason);
    }

    void rollBack(Throwable error) {
        beginEnding();
        transaction.sendAtOnce();
        if (isCancelled()) {
            transaction.rollback(cancellation.blame, cancellation.reason);
        } else if (blamesConversions && isFromArguments(unwrap(error))) {
            transaction.rollbackForBadMessage(unwrap(error));
        } else {
            transaction.rollback(unwrap(error));
        }
    }

    /** Returns the exception of the listener or of the flush. */
    static Throwable unwrap(Throwable error) {
        boolean wraps =
            error instanceof ListenerExecutionFailedException || error instanceof TransactionSystemException;
        return wraps && error.getCause() != null ? error.getCause() : error;
    }

    /**
     * Returns whether Spring has failed to build the listener's arguments. The exception's class does not tell: a
     * converter can throw any, and throws the same for a message that the listener sends.
     */
    private static boolean isFromArguments(Throwable error) {
        return Arrays.stream(error.getStackTrace())
            .anyMatch(frame -> InvocableHandlerMethod.class.getName().equals(frame.getClassName())
                && "getMethodArgumentValues".equals(frame.getMethodName()));
    }
}
