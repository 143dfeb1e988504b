using System.Collections.Concurrent;
using System.Diagnostics;

namespace Handfast.Messaging;

/// <summary>The client's transaction behind a <see cref="MessageQueueTransaction"/>, a scope or one receive.</summary>
/// <remarks>
/// Its first call chooses its server. It also chooses its session, because an exclusive reader receives only over its
/// own.
/// </remarks>
/// <param name="usual">The server, unless the first call needs another.</param>
/// <param name="settle">Finishes the transaction if its scope has ended. It is null without a scope.</param>
internal sealed class SharedTransaction(Machine usual, Action? settle = null)
{
    private static readonly TimeSpan Timeout = TimeSpan.FromHours(24);

    /// <summary>By queue, the <c>settle</c> of the scope that has received last, until its messages are free.</summary>
    private static readonly ConcurrentDictionary<string, Action> LastReceivers = new(StringComparer.OrdinalIgnoreCase);

    private readonly object gate = new();
    private readonly ConcurrentDictionary<string, Action> receivedFrom = new();
    private HandfastTransaction? transaction;
    private Machine? coordinator;
    private Exclusivity? session;
    private volatile bool hasEnded;

    /// <summary>Wraps the transaction of a handler, which only its worker may end.</summary>
    public SharedTransaction(Machine own, HandfastTransaction ofHandler)
        : this(own) => (transaction, coordinator, IsOfHandler) = (ofHandler, own, true);

    public bool IsOfHandler { get; }

    public bool HasEnded => hasEnded;

    public string? Id => transaction?.Id;

    public bool IsDependent => transaction is { Work.IsDependent: true };

    /// <summary>Null means that the call is a transaction of its own.</summary>
    public static SharedTransaction? Of(MessageQueueTransaction transaction) =>
        Check.NotNull(transaction, nameof(transaction)).Work;

    /// <inheritdoc cref="Of(MessageQueueTransaction)"/>
    public static SharedTransaction? Of(MessageQueueTransactionType transactionType) =>
        Arguments.Defined(transactionType, nameof(transactionType)) == MessageQueueTransactionType.Automatic
            ? ScopeEnlistment.Current()?.Work ?? HandlerEnlistment.Current?.Join()
            : null;

    /// <inheritdoc cref="Of(MessageQueueTransaction)"/>
    public static SharedTransaction? OfReceive(MessageQueueTransactionType transactionType)
    {
        if (transactionType == MessageQueueTransactionType.None)
        {
            HandlerEnlistment.Current?.CheckUntypedReceive();
        }
        return Of(transactionType);
    }

    /// <summary>Keeps a lone reader from passing the messages that its last scope has yet to return.</summary>
    public static void SettleLastReceiver(string queue)
    {
        if (LastReceivers.TryGetValue(queue, out var settleLast))
        {
            settleLast();
        }
    }

    public void NoteReceive(string queue)
    {
        if (settle is not null)
        {
            LastReceivers[queue] = receivedFrom[queue] = settle;
        }
    }

    /// <summary>Returns the server that coordinates, and from which the sends leave. The first call fixes it.</summary>
    public Machine Coordinator(Machine? wanted = null)
    {
        lock (gate)
        {
            return coordinator ??= wanted is { Remote: not null } ? wanted : usual;
        }
    }

    /// <summary>Makes this a dependent of another process's transaction. Its commit then only finishes.</summary>
    public void Join(string token, Machine machine)
    {
        lock (gate)
        {
            if (hasEnded)
            {
                throw Ended();
            }
            transaction = coordinator is null
                ? Errors.Run(() => Coordinator(machine).Client.JoinTransactionAsync(token))
                : throw new InvalidOperationException(
                    "the scope has a transaction at Handfast already; call Ambient.JoinTransaction first, and once");
        }
    }

    public T Run<T>(Func<HandfastTransaction, Task<T>> call)
    {
        HandfastTransaction own;
        lock (gate)
        {
            own = hasEnded ? throw Ended() : transaction ??= Coordinator().Client.Begin(Timeout);
        }
        try
        {
            return Errors.Run(() => call(own));
        }
        catch (Exception error) when (hasEnded && error is InvalidOperationException or MessageQueueException)
        {
            throw Ended(error);
        }
    }

    public void Run(Func<HandfastTransaction, Task> call) => Run(own => HandfastClient.WithResultAsync(call(own)));

    public ReceivedMessage? Receive(
        Machine machine,
        Func<HandfastTransaction, Task<ReceivedMessage?>> receive,
        Exclusivity? exclusivity,
        Deadline deadline,
        CancellationToken token)
    {
        if (!hasEnded && !Coordinator(machine).IsSameServer(machine))
        {
            throw Errors.Unsupported($"cannot receive at {machine}: the transaction's first call has begun it at "
                + $"{Coordinator()}; receive before all other calls, and to receive at two servers, use "
                + "HandfastClient with a standalone coordinator (handfast-coordinator)");
        }
        if (exclusivity is not null && session != exclusivity)
        {
            if (transaction is not null && !hasEnded)
            {
                throw Errors.Unsupported("a receive with DenySharedReceive must be the first call of its transaction");
            }
            if (exclusivity.Begin(Timeout, deadline, token) is not { } begun)
            {
                return null;
            }
            Adopt(begun, exclusivity);
        }
        return Run(receive);
    }

    public void Commit() =>
        End(isCommit: true, own => Errors.Run(() => own.Work.IsDependent ? own.FinishAsync() : own.CommitAsync()));

    /// <summary>Does nothing after the end, and never fails: the server also rolls back if it is not told.</summary>
    public void Rollback(Blame blame = Blame.None, string reason = "") =>
        Rollback(own => own.RollbackAsync(blame, reason));

    /// <summary>The same, with the blame that the client derives from an exception.</summary>
    public void Rollback(Exception cause) => Rollback(own => own.RollbackAsync(cause));

    /// <summary>Ends a waiting call, and leaves all else to a later rollback.</summary>
    public void Doom(Exception cause, string call = "the scope")
    {
        hasEnded = true;
        Blocking.Run(() => transaction?.Work.DoomAsync(call, cause) ?? Task.CompletedTask);
    }

    /// <inheritdoc cref="Work.AbortAsync"/>
    public void Abort(Verdict verdict, bool disconnects)
    {
        HandfastTransaction? own;
        lock (gate)
        {
            (own, hasEnded) = (transaction, true);
        }
        Blocking.Run(() => own?.Work.AbortAsync(verdict, disconnects) ?? Task.CompletedTask);
        Interlocked.Exchange(ref session, null)?.End(isSessionFree: false);
    }

    private static MessageQueueException Ended(Exception? cause = null) =>
        new(MessageQueueErrorCode.TransactionSequence, "the transaction has ended or was rolled back", cause);

    private void Adopt(HandfastTransaction begun, Exclusivity exclusivity)
    {
        lock (gate)
        {
            if (!hasEnded && transaction is null)
            {
                (transaction, session) = (begun, exclusivity);
                return;
            }
        }
        begun.Dispose();
        exclusivity.End(isSessionFree: true);
    }

    private void Rollback(Func<HandfastTransaction, Task> how)
    {
        try
        {
            End(isCommit: false, own => Blocking.Run(() => how(own)));
        }
        catch (Exception error) when (error is NotCommittedException or InvalidOperationException)
        {
            // A database may have committed, and the program is probably on its way out with an exception of its own.
            Trace.TraceError("Handfast: {0}", error.Message);
        }
    }

    private void End(bool isCommit, Action<HandfastTransaction> how)
    {
        HandfastTransaction? own;
        lock (gate)
        {
            own = isCommit && hasEnded ? throw Ended() : transaction;
            (transaction, hasEnded) = (null, true);
        }
        if (own is null)
        {
            return;
        }
        try
        {
            how(own);
        }
        finally
        {
            foreach (var entry in receivedFrom)
            {
                // A later receiver's entry stays.
                ((ICollection<KeyValuePair<string, Action>>)LastReceivers).Remove(entry);
            }
            Interlocked.Exchange(ref session, null)?.End(isSessionFree: true);
        }
    }
}
