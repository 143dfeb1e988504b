using System.Collections.Concurrent;
using System.Diagnostics.Tracing;
using System.Transactions;

namespace Handfast.Messaging;

/// <summary>Tells when the outermost scope of a transaction is disposed of, on the thread that does so.</summary>
/// <remarks>
/// An enlistment hears nothing after a rollback, although the scope goes on. Only the runtime's events have its end.
/// .NET Framework and Mono lack them, and a program can turn them off.
/// </remarks>
internal sealed class ScopeDisposals : EventListener
{
    private static readonly ConcurrentDictionary<string, Action> Watched = new();
    private static readonly Lazy<ScopeDisposals?> Listener = new(Start);

    /// <summary>The transaction whose inner scope has timed out last on this thread.</summary>
    [ThreadStatic]
    private static string? timedOut;

    /// <summary>Starts the events that <see cref="HasTimedOut"/> needs.</summary>
    public static void Listen() => _ = Listener.Value;

    /// <summary>Returns whether this thread runs the timeout of an inner scope, whose rollback has no cause.</summary>
    public static bool HasTimedOut(string transactionId) => timedOut == transactionId;

    /// <summary>Returns false if the runtime does not report disposals.</summary>
    public static bool Watch(string transactionId, Action onDisposal)
    {
        if (Listener.Value is not null)
        {
            Watched[transactionId] = onDisposal;
        }
        return Listener.Value is not null;
    }

    public static void Forget(string transactionId) => Watched.TryRemove(transactionId, out _);

    /// <summary>Returns whether this thread is in a scope of this transaction.</summary>
    public static bool IsInside(string transactionId)
    {
        try
        {
            return Transaction.Current?.TransactionInformation.LocalIdentifier == transactionId;
        }
        catch (InvalidOperationException)
        {
            // This thread's scope has been completed.
            return true;
        }
    }

    protected override void OnEventSourceCreated(EventSource eventSource)
    {
        if (eventSource.Name == "System.Transactions.TransactionsEventSource")
        {
            EnableEvents(eventSource, EventLevel.Informational);
        }
    }

    protected override void OnEventWritten(EventWrittenEventArgs eventData)
    {
        if (eventData is { EventName: "TransactionScopeTimeout", Payload.Count: > 0 })
        {
            timedOut = eventData.Payload[0] as string;
        }
        if (eventData is { EventName: "TransactionScopeDisposed", Payload.Count: > 0 }
            && eventData.Payload[0] is string id && Watched.TryGetValue(id, out var onDisposal) && !IsInside(id))
        {
            onDisposal();
        }
    }

    /// <summary>Tries the listener with a scope of its own.</summary>
    private static ScopeDisposals? Start()
    {
        var (listener, isReported, id) = (new ScopeDisposals(), false, "");
        using (new TransactionScope(TransactionScopeOption.RequiresNew))
        {
            id = Transaction.Current!.TransactionInformation.LocalIdentifier;
            Watched[id] = () => isReported = true;
        }
        Forget(id);
        return isReported ? listener : null;
    }
}
