namespace Handfast;

/// <summary>
/// The queue operations of a transaction at one queue manager. They take effect with the commit. Concurrent calls take
/// turns.
/// </summary>
/// <remarks>
/// After a failed call, the transaction can only be rolled back. A refusal leaves it usable only for
/// <see cref="ReceiveAtAsync"/> and <see cref="CancelScheduledAsync"/>. A send or reply runs a statement at each
/// database of the transaction, so that a savepoint can undo it. Their connections must be free meanwhile.
/// </remarks>
public class QueueOperations : MessageSender
{
    /// <summary>The resource name of another queue manager, or null for the client's own server.</summary>
    private readonly string? remote;

    internal QueueOperations(Work work, string? remote) => (Work, this.remote) = (work, remote);

    internal Work Work { get; }

    /// <summary>
    /// Receives the next message, and locks it until the transaction ends. Returns null if none arrives in time. After
    /// a cancellation the transaction remains usable.
    /// </summary>
    public Task<ReceivedMessage?> ReceiveAsync(
        string queue, TimeSpan wait = default, CancellationToken cancellationToken = default) =>
        ReceiveAsync(queue, wait, null, cancellationToken);

    /// <summary>
    /// The same for the messages of one order key, or of one correlation ID if the queue is ordered by that.
    /// </summary>
    public Task<ReceivedMessage?> ReceiveAsync(
        string queue, TimeSpan wait, byte[]? key, CancellationToken cancellationToken = default)
    {
        Work.AsReceiver();
        return FirstAsync();

        async Task<ReceivedMessage?> FirstAsync() =>
            await ReceiveManyAsync(queue, 1, wait, key, cancellationToken).ConfigureAwait(false) is { Count: > 0 } batch
                ? batch[0]
                : null;
    }

    /// <summary>
    /// Waits for one message, and also receives those behind it, up to <paramref name="max"/> (1 to 1,000). If a batch
    /// fails, each message counts one abandoned delivery and no attempt, and is then redelivered alone.
    /// </summary>
    public Task<IReadOnlyList<ReceivedMessage>> ReceiveManyAsync(
        string queue,
        int max,
        TimeSpan wait = default,
        byte[]? key = null,
        CancellationToken cancellationToken = default) =>
        Work.AsReceiver().ReceiveAsync(
            remote,
            QueueNames.One(queue),
            Check.Count(max),
            Clock.WaitMs(wait),
            key is null ? null : Check.Key(key),
            null,
            cancellationToken);

    /// <summary>
    /// Receives the first message that matches a JMS selector, such as <c>region = 'emea'</c>. It returns null only
    /// after the server has searched the whole queue, which can outlast the wait.
    /// </summary>
    public Task<ReceivedMessage?> ReceiveMatchingAsync(
        string queue, string selector, TimeSpan wait = default, CancellationToken cancellationToken = default)
    {
        var receive = ReceiveManyMatchingAsync(queue, selector, 1, wait, cancellationToken);
        return FirstAsync();

        async Task<ReceivedMessage?> FirstAsync() =>
            await receive.ConfigureAwait(false) is { Count: > 0 } batch ? batch[0] : null;
    }

    /// <summary>Like <see cref="ReceiveManyAsync"/>, for the messages that match a JMS selector.</summary>
    public Task<IReadOnlyList<ReceivedMessage>> ReceiveManyMatchingAsync(
        string queue,
        string selector,
        int max,
        TimeSpan wait = default,
        CancellationToken cancellationToken = default) =>
        Work.AsReceiver().ReceiveAsync(
            remote,
            QueueNames.One(queue),
            Check.Count(max),
            Clock.WaitMs(wait),
            null,
            Check.Selector(selector),
            cancellationToken);

    /// <summary>
    /// Receives the message at a <see cref="ReceivedMessage.Place"/>. The server refuses if it is locked or gone.
    /// </summary>
    public Task<ReceivedMessage> ReceiveAtAsync(
        string queue, string place, CancellationToken cancellationToken = default) =>
        TakeAtAsync(queue, place, null, cancellationToken);

    /// <inheritdoc cref="Work.ReceiveAtAsync"/>
    internal Task<ReceivedMessage> TakeAtAsync(string queue, string place, string? target, CancellationToken token)
    {
        var name = QueueNames.One(queue);
        var request = new Proto().Text(Wire.ReceiveAt.Queue, name)
            .Message(Wire.ReceiveAt.Place, ReceivedMessage.KeyOf(place));
        return TraceSpan.EndWith(TraceSpan.Receive(name, Work), Work.ReceiveAtAsync(remote, request, target, token));
    }

    /// <summary>Sends several messages in one request. They cannot be express messages.</summary>
    public override Task<SendResult> SendManyAsync(
        string queue,
        IEnumerable<OutgoingMessage> messages,
        SendOptions? options = null,
        CancellationToken cancellationToken = default)
    {
        var sending = options is { Express: true }
            ? throw new ArgumentException("a transaction takes no express send; make it on the client")
            : new Sending(QueueNames.Translate(queue), messages, options, Work);
        return sending.Traced(Work.SendAsync(remote, sending, cancellationToken));
    }

    /// <summary>
    /// Answers a message that this transaction has received, through its response queue. Returns the ID of the reply,
    /// or null if the request names no response queue.
    /// </summary>
    public async Task<string?> ReplyAsync(
        ReceivedMessage request, OutgoingMessage message, CancellationToken cancellationToken = default)
    {
        Check.NotNull(message, nameof(message));
        var span = Check.NotNull(request, nameof(request)).ResponseQueue is { } queue
            ? TraceSpan.Send([queue], [message], Work)
            : null;
        return await TraceSpan.EndWith(span, SendReplyAsync(request, message, span, cancellationToken))
            .ConfigureAwait(false);
    }

    /// <summary>Cancels a scheduled message. The server refuses one that is already due.</summary>
    public Task CancelScheduledAsync(string queue, string messageId, CancellationToken cancellationToken = default) =>
        AskAsync(
            "a cancel",
            Ask.CancelMessage,
            Wire.CancelMessage.Transaction,
            new Proto().Text(Wire.CancelMessage.Queue, QueueNames.One(queue))
                .Text(Wire.CancelMessage.Id, Check.NotNull(messageId, nameof(messageId))),
            cancellationToken);

    /// <summary>
    /// Moves a message that this transaction has received, instead of consuming it. It keeps its ID and properties.
    /// </summary>
    public Task MoveAsync(ReceivedMessage message, string queue, CancellationToken cancellationToken = default) =>
        AskAsync(
            "a move",
            Ask.MoveMessage,
            Wire.MoveMessage.Transaction,
            Check.NotNull(message, nameof(message)).Reference(Wire.MoveMessage.Id, Wire.MoveMessage.Key)
                .ExplicitText(Wire.MoveMessage.Queue, QueueNames.One(queue)),
            cancellationToken);

    /// <summary>
    /// Dead-letters one message that this transaction has received. The rest of the transaction continues.
    /// </summary>
    public Task RejectAsync(ReceivedMessage message, string reason, CancellationToken cancellationToken = default) =>
        AskAsync(
            "a reject",
            Ask.MoveMessage,
            Wire.MoveMessage.Transaction,
            Check.NotNull(message, nameof(message)).Reference(Wire.MoveMessage.Id, Wire.MoveMessage.Key)
                .ExplicitText(Wire.MoveMessage.Rejected, Location.Shortened(Check.NotNull(reason, nameof(reason)))),
            cancellationToken);

    private async Task<string?> SendReplyAsync(
        ReceivedMessage request, OutgoingMessage message, TraceSpan? span, CancellationToken token)
    {
        var reference = request.Reference(Wire.SendReply.RequestId, Wire.SendReply.RequestKey);
        var sent = await Work.ReplyAsync(remote, reference, message.AsReplyTo(request, span), token)
            .ConfigureAwait(false);
        return sent.Message(Wire.Sent.Ids).TextOrNull(Wire.MessageIds.First);
    }

    private Task<Fields> AskAsync(
        string call, Ask ask, MessageField transaction, Proto request, CancellationToken token) =>
        Work.AskAsync(remote, call, ask, transaction, request, token);
}
