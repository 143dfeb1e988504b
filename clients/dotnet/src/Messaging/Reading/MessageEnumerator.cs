using System.Collections;

namespace Handfast.Messaging;

/// <summary>Goes through a queue without removing its messages. After the last one it starts again.</summary>
public class MessageEnumerator : MarshalByRefObject, IEnumerator, IDisposable
{
    private readonly MessageQueue queue;
    private Cursor cursor = new();
    private Lazy<Message>? current;
    private bool isDisposed;

    internal MessageEnumerator(MessageQueue queue) => this.queue = queue;

    public Message Current => cursor.Position is null
        ? throw new InvalidOperationException("the enumerator is at no message; call MoveNext first")
        : (current ??= Keep(queue.Peek(TimeSpan.Zero, cursor, PeekAction.Current))).Value;

    public IntPtr CursorHandle => throw Errors.NoHandle();

    object IEnumerator.Current => Current;

    public bool MoveNext() => MoveNext(TimeSpan.Zero);

    public bool MoveNext(TimeSpan timeout)
    {
        Arguments.NotDisposed(isDisposed, this);
        var action = cursor.Position is null ? PeekAction.Current : PeekAction.Next;
        current = queue.TryPeek(timeout, cursor, action) is { } message ? Keep(message) : null;
        if (current is null)
        {
            Reset();
        }
        return current is not null;
    }

    public Message RemoveCurrent() => RemoveCurrent(TimeSpan.Zero);

    public Message RemoveCurrent(MessageQueueTransaction transaction) => RemoveCurrent(TimeSpan.Zero, transaction);

    public Message RemoveCurrent(MessageQueueTransactionType transactionType) =>
        RemoveCurrent(TimeSpan.Zero, transactionType);

    public Message RemoveCurrent(TimeSpan timeout) => RemoveCurrent(timeout, MessageQueueTransactionType.None);

    public Message RemoveCurrent(TimeSpan timeout, MessageQueueTransaction transaction) =>
        Remove(() => queue.Receive(timeout, cursor, transaction));

    public Message RemoveCurrent(TimeSpan timeout, MessageQueueTransactionType transactionType) =>
        Remove(() => queue.Receive(timeout, cursor, transactionType));

    public void Reset() => (cursor, current) = (new(), null);

    public void Close() => Reset();

    public void Dispose()
    {
        Dispose(true);
        GC.SuppressFinalize(this);
    }

    protected virtual void Dispose(bool disposing)
    {
        Close();
        isDisposed = true;
    }

    /// <summary>A program may set the queue's formatter between the move and <see cref="Current"/>.</summary>
    private Lazy<Message> Keep(Message message) => new(() => message.WithFormatterOf(queue));

    /// <summary>Returns null before the first move, as System.Messaging does.</summary>
    private Message Remove(Func<Message> receive)
    {
        if (cursor.Position is null)
        {
            return null!;
        }
        current = null;
        return receive();
    }
}
