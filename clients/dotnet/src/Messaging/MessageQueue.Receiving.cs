using System.Collections;

namespace Handfast.Messaging;

// The overloads of receives and peeks. They check their arguments, and the Reader does the rest.
public partial class MessageQueue : IEnumerable
{
    private const MessageQueueTransactionType Alone = MessageQueueTransactionType.None;
    private const string UseEnumerator2 = "Use GetMessageEnumerator2, which this method calls.";

    /// <summary>Within a handler: its queue, and how often that had been disposed when the read began.</summary>
    private static readonly AsyncLocal<(MessageQueue? Queue, int Disposals)> Handling = new();

    /// <summary>Is raised on a thread of the library. Exceptions of handlers are written to <c>Trace</c>.</summary>
    public event ReceiveCompletedEventHandler? ReceiveCompleted;

    /// <inheritdoc cref="ReceiveCompleted"/>
    public event PeekCompletedEventHandler? PeekCompleted;

    public Message Receive() => Receive(InfiniteTimeout);

    public Message Receive(MessageQueueTransaction transaction) => Receive(InfiniteTimeout, transaction);

    public Message Receive(MessageQueueTransactionType transactionType) => Receive(InfiniteTimeout, transactionType);

    public Message Receive(TimeSpan timeout) => Receive(timeout, Alone);

    public Message Receive(TimeSpan timeout, MessageQueueTransaction transaction) =>
        InTime(Open(isReceive: true).Receive(Deadline.After(timeout), null, SharedTransaction.Of(transaction)));

    public Message Receive(TimeSpan timeout, MessageQueueTransactionType transactionType) => InTime(
        Open(isReceive: true).Receive(Deadline.After(timeout), null, SharedTransaction.OfReceive(transactionType)));

    public Message Receive(TimeSpan timeout, Cursor cursor) => Receive(timeout, cursor, Alone);

    public Message Receive(TimeSpan timeout, Cursor cursor, MessageQueueTransaction transaction) =>
        InTime(Open(isReceive: true).Receive(Deadline.After(timeout), cursor, SharedTransaction.Of(transaction)));

    public Message Receive(TimeSpan timeout, Cursor cursor, MessageQueueTransactionType transactionType) => InTime(
        Open(isReceive: true).Receive(Deadline.After(timeout), cursor, SharedTransaction.OfReceive(transactionType)));

    public Message ReceiveById(string id) => ReceiveById(id, Alone);

    public Message ReceiveById(string id, MessageQueueTransaction transaction) =>
        Receive(Search.ById(id), null, SharedTransaction.Of(transaction));

    public Message ReceiveById(string id, MessageQueueTransactionType transactionType) =>
        Receive(Search.ById(id), null, SharedTransaction.OfReceive(transactionType));

    public Message ReceiveById(string id, TimeSpan timeout) => ReceiveById(id, timeout, Alone);

    public Message ReceiveById(string id, TimeSpan timeout, MessageQueueTransaction transaction) =>
        Receive(Search.ById(id), timeout, SharedTransaction.Of(transaction));

    public Message ReceiveById(string id, TimeSpan timeout, MessageQueueTransactionType transactionType) =>
        Receive(Search.ById(id), timeout, SharedTransaction.OfReceive(transactionType));

    public Message ReceiveByCorrelationId(string correlationId) => ReceiveByCorrelationId(correlationId, Alone);

    public Message ReceiveByCorrelationId(string correlationId, MessageQueueTransaction transaction) =>
        Receive(Search.ByCorrelationId(correlationId), null, SharedTransaction.Of(transaction));

    public Message ReceiveByCorrelationId(string correlationId, MessageQueueTransactionType transactionType) =>
        Receive(Search.ByCorrelationId(correlationId), null, SharedTransaction.OfReceive(transactionType));

    public Message ReceiveByCorrelationId(string correlationId, TimeSpan timeout) =>
        ReceiveByCorrelationId(correlationId, timeout, Alone);

    public Message ReceiveByCorrelationId(
        string correlationId, TimeSpan timeout, MessageQueueTransaction transaction) =>
        Receive(Search.ByCorrelationId(correlationId), timeout, SharedTransaction.Of(transaction));

    public Message ReceiveByCorrelationId(
        string correlationId, TimeSpan timeout, MessageQueueTransactionType transactionType) =>
        Receive(Search.ByCorrelationId(correlationId), timeout, SharedTransaction.OfReceive(transactionType));

    public Message ReceiveByLookupId(long lookupId) => ReceiveByLookupId(MessageLookupAction.Current, lookupId, Alone);

    public Message ReceiveByLookupId(MessageLookupAction action, long lookupId, MessageQueueTransaction? transaction) =>
        Receive(Search.ByLookupId(action, lookupId), null, transaction?.Work);

    public Message ReceiveByLookupId(
        MessageLookupAction action, long lookupId, MessageQueueTransactionType transactionType) =>
        Receive(Search.ByLookupId(action, lookupId), null, SharedTransaction.OfReceive(transactionType));

    public Message Peek() => Peek(InfiniteTimeout);

    public Message Peek(TimeSpan timeout) => InTime(Open(isReceive: false).Peek(Deadline.After(timeout)));

    public Message Peek(TimeSpan timeout, Cursor cursor, PeekAction action) =>
        InTime(TryPeek(timeout, cursor, action));

    public Message PeekById(string id) => Peek(Search.ById(id), null);

    public Message PeekById(string id, TimeSpan timeout) => Peek(Search.ById(id), timeout);

    public Message PeekByCorrelationId(string correlationId) => Peek(Search.ByCorrelationId(correlationId), null);

    public Message PeekByCorrelationId(string correlationId, TimeSpan timeout) =>
        Peek(Search.ByCorrelationId(correlationId), timeout);

    public Message PeekByLookupId(long lookupId) => PeekByLookupId(MessageLookupAction.Current, lookupId);

    public Message PeekByLookupId(MessageLookupAction action, long lookupId) =>
        Peek(Search.ByLookupId(action, lookupId), null);

    public IAsyncResult BeginReceive() => BeginReceive(InfiniteTimeout);

    public IAsyncResult BeginReceive(TimeSpan timeout) => BeginReceive(timeout, null);

    public IAsyncResult BeginReceive(TimeSpan timeout, object? stateObject) => BeginReceive(timeout, stateObject, null);

    public IAsyncResult BeginReceive(TimeSpan timeout, object? stateObject, AsyncCallback? callback) =>
        BeginReceive(timeout, null, stateObject, callback);

    public IAsyncResult BeginReceive(TimeSpan timeout, Cursor? cursor, object? state, AsyncCallback? callback)
    {
        var (open, deadline) = (Open(isReceive: true), Deadline.After(timeout));
        callback ??= result => ReceiveCompleted?.Invoke(this, new(result));
        return Begin(
            () => cursor is null
                ? open.BeginReceive(deadline)
                : open.Begin(deadline, until => open.Receive(until, cursor, null)),
            state,
            result => TraceSpan.Handle(((PendingRead)result).Received, () => callback(result)));
    }

    public Message EndReceive(IAsyncResult asyncResult) => PendingRead.End(asyncResult);

    public IAsyncResult BeginPeek() => BeginPeek(InfiniteTimeout);

    public IAsyncResult BeginPeek(TimeSpan timeout) => BeginPeek(timeout, null);

    public IAsyncResult BeginPeek(TimeSpan timeout, object? stateObject) => BeginPeek(timeout, stateObject, null);

    public IAsyncResult BeginPeek(TimeSpan timeout, object? stateObject, AsyncCallback? callback)
    {
        var (open, deadline) = (Open(isReceive: false), Deadline.After(timeout));
        callback ??= result => PeekCompleted?.Invoke(this, new(result));
        return Begin(() => open.Begin(deadline, open.Peek), stateObject, callback);
    }

    public IAsyncResult BeginPeek(
        TimeSpan timeout, Cursor cursor, PeekAction action, object? state, AsyncCallback? callback)
    {
        var (open, deadline) = (Open(isReceive: false), Deadline.After(timeout));
        Cursor.Checked(cursor, action);
        callback ??= result => PeekCompleted?.Invoke(this, new(result));
        return Begin(() => open.Begin(deadline, until => open.Peek(until, cursor, action)), state, callback);
    }

    public Message EndPeek(IAsyncResult asyncResult) => PendingRead.End(asyncResult);

    public Cursor CreateCursor()
    {
        Open(isReceive: false);
        return new();
    }

    public Message[] GetAllMessages() => Open(isReceive: false).PeekAll();

    public MessageEnumerator GetMessageEnumerator2() => new(this);

    [Obsolete(UseEnumerator2)]
    public MessageEnumerator GetMessageEnumerator() => GetMessageEnumerator2();

    // System.Messaging calls this method obsolete too, but that would be a warning at each foreach.
    public IEnumerator GetEnumerator() => GetMessageEnumerator2();

    internal Message? TryPeek(TimeSpan timeout, Cursor cursor, PeekAction action) =>
        Open(isReceive: false).Peek(Deadline.After(timeout), Cursor.Checked(cursor, action), action);

    private Message InTime(Message? message) => message
        ?? throw new MessageQueueException(MessageQueueErrorCode.IOTimeout, $"no message has come to {Path} in time");

    private Message Receive(Search search, TimeSpan? timeout, SharedTransaction? work) =>
        Found(Open(isReceive: true).Receive(search, Deadline.After(timeout ?? default), work), search, timeout);

    private Message Peek(Search search, TimeSpan? timeout) =>
        Found(Open(isReceive: false).Peek(search, Deadline.After(timeout ?? default)), search, timeout);

    private Message Found(Message? message, Search search, TimeSpan? timeout) => timeout is null
        ? message ?? throw new InvalidOperationException($"{Path} has no message with {search}")
        : InTime(message);

    /// <summary>A handler that always begins again must not reopen a queue that was disposed to stop it.</summary>
    private PendingRead Begin(Func<Func<Message?>> begin, object? state, AsyncCallback callback)
    {
        var disposed = disposals;
        Arguments.NotDisposed(Handling.Value.Queue == this && Handling.Value.Disposals != disposed, this);
        var finish = begin();
        return PendingRead.Start(this, () => InTime(finish()), state, Notify);

        void Notify(IAsyncResult result)
        {
            if (SynchronizingObject is { InvokeRequired: true } target)
            {
                target.BeginInvoke(new AsyncCallback(Handle), [result]);
            }
            else
            {
                Handle(result);
            }
        }

        void Handle(IAsyncResult result)
        {
            var outer = Handling.Value;
            Handling.Value = (this, disposed);
            try
            {
                callback(result);
            }
            finally
            {
                Handling.Value = outer;
            }
        }
    }
}
