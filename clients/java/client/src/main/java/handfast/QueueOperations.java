package handfast;

import java.time.Duration;
import java.util.List;
import java.util.Objects;

/**
 * The queue operations of a {@link Transaction} or an {@link XaSession}. They take effect with the commit. Concurrent
 * calls take turns.
 *
 * <p>A rollback to a savepoint of the transaction's database undoes the sends and replies since, but no other call.
 *
 * <p>After a failed call, the transaction can only be rolled back. Only a refusal of {@link #trySend}, {@link #cancel}
 * or {@link #receiveAt} leaves it usable.
 */
public abstract class QueueOperations {
    /** The resource name of another queue manager, or null for the client's own server. */
    private final String remote;

    QueueOperations(String remote) {
        this.remote = remote;
    }

    abstract Work work();

    /**
     * Receives the next message, and locks it until the transaction ends. Returns null if none arrives in time.
     *
     * @throws WaitInterruptedException if the thread is interrupted first; the transaction remains usable
     */
    public final Received receive(String queue, Duration wait) {
        return receive(queue, ReceiveOptions.waiting(wait));
    }

    /** The same with options. */
    public final Received receive(String queue, ReceiveOptions options) {
        List<Received> batch = receiveMany(queue, 1, options);
        return batch.isEmpty() ? null : batch.get(0);
    }

    /**
     * Waits for one message, and also receives those behind it, up to {@code max} (1 to 1,000). If a batch fails, each
     * message counts one abandoned delivery and no attempt, and is then redelivered alone.
     */
    public final List<Received> receiveMany(String queue, int max, ReceiveOptions options) {
        Work work = work();
        String name = QueueNames.one(queue);
        return work.tracing().receive(name, () -> work.receive(remote, name, BatchLimits.check(max), options));
    }

    /** Receives the message at a {@link Received#place} from a peek. The server refuses if it is locked or gone. */
    public final Received receiveAt(String queue, String place) {
        String name = QueueNames.one(queue);
        Encoder request = new Encoder().explicitText(Wire.ReceiveAt.QUEUE, name)
            .message(Wire.ReceiveAt.PLACE, Received.place(place));
        Work work = work();
        return work.tracing().receive(name, () -> List.of(work.receiveAt(remote, request))).get(0);
    }

    /** Sends a message, and returns its ID. */
    public final String send(String queue, Message message) {
        return send(queue, List.of(message), SendOptions.DEFAULT).get(0);
    }

    /** Sends a message with options other than express, and returns its ID. */
    public final String send(String queue, Message message, SendOptions options) {
        return send(queue, List.of(message), options).get(0);
    }

    /** Sends several messages in one request, and returns their IDs. */
    public final List<String> send(String queue, List<Message> messages, SendOptions options) {
        return send(queue, messages, options, false);
    }

    /** Like {@link #send(String, Message)}, but the transaction can go on after a {@link RefusedException}. */
    public final String trySend(String queue, Message message) {
        return send(queue, List.of(message), SendOptions.DEFAULT, true).get(0);
    }

    private List<String> send(String queue, List<Message> messages, SendOptions options, boolean survivesRefusal) {
        Work work = work();
        return work.tracing().send(queue, messages, traced -> work.send(
            remote, new Outgoing(queue, traced, options.checkDurable()), options.once, survivesRefusal)).ids();
    }

    /**
     * Answers a message that this transaction has received, through its response queue. Returns the ID of the reply, or
     * null if the request names no response queue.
     */
    public final String reply(Received request, Message message) {
        List<Message> one = List.of(Objects.requireNonNull(message, "message"));
        String queue = request.responseQueue();
        Sent sent = queue == null ? sendReply(request, message)
            : work().tracing().send(queue, one, traced -> sendReply(request, traced.get(0)));
        return sent == null ? null : sent.ids().get(0);
    }

    private Sent sendReply(Received request, Message message) {
        List<Copies> copies = List.of(new Copies("", List.of(message.asReplyTo(request))));
        Work work = work();
        Fields sent = work.ask(remote, "a reply", Ask.SEND_REPLY, Wire.SendReply.TRANSACTION,
            session -> request.reference(Wire.SendReply.REQUEST_ID, Wire.SendReply.REQUEST_KEY)
                .messages(Wire.SendReply.MESSAGE, Bodies.stage(session, copies, work.beginTransfer())));
        String id = sent.message(Wire.Sent.IDS).textOrNull(Wire.MessageIds.FIRST);
        return id == null ? null : new Sent(List.of(id), false);
    }

    /** Cancels a scheduled message. The server refuses one that is already due. */
    public final void cancel(String queue, String messageId) {
        Encoder request = new Encoder().explicitText(Wire.CancelMessage.QUEUE, QueueNames.one(queue))
            .explicitText(Wire.CancelMessage.ID, messageId);
        work().cancel(remote, request);
    }

    /** Moves a message that this transaction has received, instead of consuming it. It keeps its ID and properties. */
    public final void move(Received message, String queue) {
        Encoder request = message.reference(Wire.MoveMessage.ID, Wire.MoveMessage.KEY)
            .explicitText(Wire.MoveMessage.QUEUE, QueueNames.one(queue));
        work().ask(remote, "a move", Ask.MOVE_MESSAGE, Wire.MoveMessage.TRANSACTION, session -> request);
    }

    /** Dead-letters one message that this transaction has received. The rest of the transaction continues. */
    public final void reject(Received message, String reason) {
        Encoder request = message.reference(Wire.MoveMessage.ID, Wire.MoveMessage.KEY)
            .explicitText(Wire.MoveMessage.REJECTED, Location.shortened(reason));
        work().ask(remote, "a reject", Ask.MOVE_MESSAGE, Wire.MoveMessage.TRANSACTION, session -> request);
    }
}
