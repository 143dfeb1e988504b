package handfast.jms;

import handfast.Handfast;
import handfast.RefusedException;
import handfast.SendOptions;
import jakarta.jms.BytesMessage;
import jakarta.jms.CompletionListener;
import jakarta.jms.JMSException;
import jakarta.jms.Message;
import jakarta.jms.StreamMessage;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.Iterator;
import java.util.List;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadPoolExecutor;
import java.util.concurrent.TimeUnit;

/**
 * The asynchronous sends of one session. One thread sends what has accumulated as a batch, with one fsync. Another
 * calls the completion listeners in order, so that a listener may itself send and wait.
 */
final class AsyncSends {
    /** A message whose completion listener has not returned yet. */
    record Pending(JmsProducer producer, String queue, handfast.Message encoded, Message message,
            CompletionListener listener) {}

    private static final ThreadLocal<JmsProducer> CURRENT = new ThreadLocal<>();
    /** With so many messages unsent, a further send blocks. It is also the size of the largest batch. */
    private static final int UNSENT_MAX = 256;
    private static final long THREAD_IDLE_SECONDS = 5;

    private final Handfast client;
    private final ExecutorService sender = thread("handfast-jms-sender");
    private final ExecutorService notifier = thread("handfast-jms-completion");
    private final Deque<Pending> waiting = new ArrayDeque<>();
    private int unsent;
    private int incomplete;

    AsyncSends(Handfast client) {
        this.client = client;
    }

    /** Returns an executor whose one thread exists only while it has work. */
    static ExecutorService thread(String name) {
        return new ThreadPoolExecutor(
                0, 1, THREAD_IDLE_SECONDS, TimeUnit.SECONDS, new LinkedBlockingQueue<>(), task -> {
                    Thread thread = new Thread(task, name);
                    thread.setDaemon(true);
                    return thread;
                });
    }

    /** Returns the producer whose completion listener the current thread is running, or null. */
    static JmsProducer current() {
        return CURRENT.get();
    }

    /** Sends a message outside of any transaction. */
    synchronized void send(Pending pending) {
        Monitors.await(this, () -> unsent < UNSENT_MAX);
        unsent++;
        incomplete++;
        waiting.add(pending);
        sender.execute(this::sendBatch);
    }

    /** Calls the listener of a message that a transaction has taken. */
    synchronized void sentInTransaction(Pending pending) {
        incomplete++;
        notifier.execute(() -> complete(pending, null, null));
    }

    /** Waits until a synchronous send cannot overtake an asynchronous one. */
    synchronized void awaitSent() {
        Monitors.await(this, () -> unsent == 0);
    }

    synchronized void awaitListeners() {
        Monitors.await(this, () -> incomplete == 0);
    }

    void close() {
        sender.shutdown();
        notifier.shutdown();
    }

    private void sendBatch() {
        List<Pending> batch = new ArrayList<>();
        synchronized (this) {
            while (!waiting.isEmpty() && (batch.isEmpty() || waiting.peek().queue().equals(batch.get(0).queue()))) {
                batch.add(waiting.poll());
            }
        }
        if (!batch.isEmpty()) {
            sendAll(batch);
            synchronized (this) {
                unsent -= batch.size();
                notifyAll();
            }
        }
    }

    private void sendAll(List<Pending> batch) {
        try {
            List<handfast.Message> messages = batch.stream().map(Pending::encoded).toList();
            Iterator<String> ids = client.send(batch.get(0).queue(), messages, SendOptions.DEFAULT).ids().iterator();
            for (Pending pending : batch) {
                String id = ids.next();
                notifier.execute(() -> complete(pending, id, null));
            }
        } catch (RuntimeException error) {
            if (batch.size() > 1 && error instanceof RefusedException refused && !refused.mayHaveHappened()) {
                // The batch may be too large, or the refusal may concern only one of its messages.
                sendAll(batch.subList(0, batch.size() / 2));
                sendAll(batch.subList(batch.size() / 2, batch.size()));
            } else {
                batch.forEach(pending -> notifier.execute(() -> complete(pending, null, Errors.translate(error))));
            }
        }
    }

    private void complete(Pending pending, String id, JMSException failure) {
        CURRENT.set(pending.producer());
        try {
            Message message = pending.message();
            if (message instanceof BytesMessage bytes) {
                bytes.reset();
            } else if (message instanceof StreamMessage stream) {
                stream.reset();
            }
            if (failure != null) {
                pending.listener().onException(message, failure);
                return;
            }
            if (message.getJMSMessageID() == null) {
                message.setJMSMessageID(CorrelationIds.ID + id);
            }
            pending.listener().onCompletion(message);
        } catch (JMSException | RuntimeException error) {
            Errors.LOG.log(System.Logger.Level.WARNING, "a completion listener has failed", error);
        } finally {
            CURRENT.remove();
            synchronized (this) {
                incomplete--;
                notifyAll();
            }
        }
    }
}
