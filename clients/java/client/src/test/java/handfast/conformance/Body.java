package handfast.conformance;

import handfast.Handfast;
import handfast.SqlExecutor;
import handfast.Transaction;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;

/** A call of {@code within} in a thread of its own, whose body lasts from {@code enter} to {@code leave}. */
final class Body {
    /** The new error that {@code leave} makes a body throw. */
    static final class ApplicationException extends RuntimeException {
        private static final long serialVersionUID = 1;

        ApplicationException(String text) {
            super(text);
        }
    }

    private final CompletableFuture<Transaction> started = new CompletableFuture<>();
    private final CompletableFuture<Exception> left = new CompletableFuture<>();
    private final CompletableFuture<Object> returned = new CompletableFuture<>();

    /** Calls {@code within} of a transaction or a client. Returns the transaction once the body has started. */
    Transaction enter(Object target, String resource, SqlExecutor executor) throws Exception {
        Callable<Object> within = () -> target instanceof Transaction tx
            ? tx.within(resource, executor, () -> run(tx)) : ((Handfast) target).within(resource, executor, this::run);
        Thread thread = new Thread(() -> {
            try {
                returned.complete(within.call());
            } catch (Exception error) {
                started.completeExceptionally(error);
                returned.completeExceptionally(error);
            }
        });
        thread.setDaemon(true);
        thread.start();
        return await(started);
    }

    private Object run(Transaction tx) throws Exception {
        started.complete(tx);
        Exception error = left.get();
        if (error != null) {
            throw error;
        }
        return null;
    }

    /** Makes the body throw the error, or return for null, and does what {@code within} does. */
    void leave(Exception error) throws Exception {
        left.complete(error);
        await(returned);
    }

    private static <T> T await(Future<T> result) throws Exception {
        try {
            return result.get();
        } catch (ExecutionException failed) {
            throw (Exception) failed.getCause();
        }
    }
}
