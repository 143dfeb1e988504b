namespace Handfast.Messaging;

/// <summary>A transaction over queues, of 24 hours at most. Any thread may use it, and it can begin again.</summary>
public class MessageQueueTransaction : IDisposable
{
    private readonly object gate = new();
    private bool isDisposed;

    ~MessageQueueTransaction() => Dispose(false);

    public MessageQueueTransactionStatus Status { get; private set; } = MessageQueueTransactionStatus.Initialized;

    /// <summary>Is null before the first <see cref="Begin"/>. As in MSMQ, each call then commits by itself.</summary>
    internal SharedTransaction? Work { get; private set; }

    /// <summary>Makes no request. The transaction begins at the server with its first send or message.</summary>
    public void Begin()
    {
        lock (gate)
        {
            Arguments.NotDisposed(isDisposed, this);
            if (Work is { HasEnded: false })
            {
                throw new InvalidOperationException("the transaction has begun already");
            }
            (Work, Status) = (new(HandfastSettings.Own), MessageQueueTransactionStatus.Pending);
        }
    }

    /// <summary>After a failure the status stays pending, so that a handler may call <see cref="Abort"/>.</summary>
    public void Commit()
    {
        lock (gate)
        {
            Pending().Commit();
            Status = MessageQueueTransactionStatus.Committed;
        }
    }

    /// <summary>Returns the received messages to their places, and counts no attempt.</summary>
    public void Abort()
    {
        lock (gate)
        {
            Pending().Rollback();
            Status = MessageQueueTransactionStatus.Aborted;
        }
    }

    public void Dispose()
    {
        Dispose(true);
        GC.SuppressFinalize(this);
    }

    /// <summary>Aborts a pending transaction. The finalizer does not wait for that.</summary>
    protected virtual void Dispose(bool disposing)
    {
        lock (gate)
        {
            isDisposed = true;
            if (Status != MessageQueueTransactionStatus.Pending)
            {
                return;
            }
            if (disposing)
            {
                Abort();
            }
            else
            {
                Background.Start("abort", Abort);
            }
        }
    }

    private SharedTransaction Pending() => Status == MessageQueueTransactionStatus.Pending
        ? Work!
        : throw new InvalidOperationException($"the transaction is not pending, but {Status}; call Begin first");
}
