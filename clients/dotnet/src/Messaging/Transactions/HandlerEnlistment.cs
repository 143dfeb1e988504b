using System.Transactions;

namespace Handfast.Messaging;

/// <summary>Lets the <c>Automatic</c> calls in one call of a worker's handler join the handler's transaction.</summary>
/// <remarks>
/// That transaction is not made <see cref="Transaction.Current"/>, because every driver's connection would enlist. A
/// call that cannot join throws, and leaves the transaction only the rollback.
/// </remarks>
internal sealed class HandlerEnlistment(HandfastClient client, string handledQueue, HandfastTransaction? transaction)
{
    private const string SendSingle = "send the request with MessageQueueTransactionType.Single";

    private static readonly AsyncLocal<HandlerEnlistment> Flowing = new();

    private readonly object gate = new();

    /// <summary>Whether the latest send that names a response queue has joined, by that queue.</summary>
    private readonly Dictionary<string, bool> requests = new(StringComparer.OrdinalIgnoreCase);
    private bool hasCommittedSends;

    public static HandlerEnlistment? Current => Flowing.Value;

    public async Task RunAsync(Func<Task> call)
    {
        Flowing.Value = this;
        try
        {
            await call().ConfigureAwait(false);
        }
        finally
        {
            // Tasks and timers that the handler has started keep this object.
            lock (gate)
            {
                transaction = null;
            }
        }
    }

    /// <summary>Returns the transaction for a call without an ambient one, or null in a suppressed scope.</summary>
    public SharedTransaction? Join()
    {
        if (ScopeCheck.IsSuppressed() ?? throw CannotJoin("Mono does not show whether a scope suppresses it"))
        {
            return null;
        }
        if (transaction is not { Work: { Outcome: null, IsPrepared: false } } open)
        {
            throw HasEnded();
        }
        var own = HandfastSettings.Own;
        return client.Server.HasKeyOf(own.Client.Server) && own.Id == Errors.Run(() => client.GetManagerIdAsync())
            ? new(own, open)
            : throw CannotJoin("HandfastSettings and the worker's client differ in their server or key");
    }

    /// <summary>Runs a send, whose transaction is <paramref name="work"/>.</summary>
    public void Send(SharedTransaction? work, string? responseQueue, Action send)
    {
        lock (gate)
        {
            var joins = work is { IsOfHandler: true };
            hasCommittedSends |= !joins;
            if (responseQueue is not null && transaction is not null)
            {
                requests[responseQueue] = joins;
            }
            if (joins)
            {
                // The lock delays the commit for a task that the handler has not awaited.
                (transaction is null ? throw HasEnded() : send)();
                return;
            }
        }
        send();
    }

    /// <summary>Returns the transaction that an <c>Automatic</c> receive has to use.</summary>
    /// <remarks>A rollback must not return a reply, which the retry would take for that of its own request.</remarks>
    public SharedTransaction? ForReceive(SharedTransaction work, Machine machine, string queue, bool isExclusive)
    {
        lock (gate)
        {
            return requests.ContainsKey(queue) ? null
                : hasCommittedSends
                    ? throw CannotJoin("it may receive the reply to an earlier send, which names no such ResponseQueue")
                : isExclusive || !work.Coordinator().IsSameServer(machine)
                    ? throw CannotJoin("it receives with DenySharedReceive, or at another machine")
                : work;
        }
    }

    /// <summary>Throws if a read is for the reply to a message that only the commit will send.</summary>
    public void CheckRead(string queue)
    {
        lock (gate)
        {
            if (transaction is not null && requests.TryGetValue(queue, out var hasJoined) && hasJoined)
            {
                throw Refuse($"no reply to an Automatic send comes before the commit; {SendSingle}");
            }
        }
    }

    /// <summary>Throws for a receive without a transaction type, unless it may be that of a reply.</summary>
    public void CheckUntypedReceive()
    {
        if (transaction is not null && !hasCommittedSends && ScopeCheck.IsSuppressed() != true)
        {
            throw Refuse("a rollback would lose the message of a receive without a transaction; pass "
                + $"MessageQueueTransactionType.Automatic, or Single to consume it at once; for a reply, {SendSingle}");
        }
    }

    public void CheckScope()
    {
        if (transaction is not null)
        {
            throw Refuse("a TransactionScope would commit by itself, so a retry would repeat its work; remove the "
                + "scope, and Automatic calls join the handler's transaction, or use TransactionScopeOption.Suppress "
                + "or MessageQueueTransactionType.Single if they are meant to commit by themselves");
        }
    }

    private InvalidOperationException HasEnded() => CannotJoin("that has ended; await all work before the return");

    private InvalidOperationException CannotJoin(string reason) => Refuse(
        $"an Automatic call cannot join the handler's transaction: {reason}; use MessageQueueTransactionType.Single or "
        + "TransactionScopeOption.Suppress if it is meant to commit by itself");

    private InvalidOperationException Refuse(string text)
    {
        var error = new InvalidOperationException($"in the handler of {handledQueue}, {text}");
        if (transaction is { Work: { Outcome: null, IsPrepared: false } work })
        {
            Blocking.Run(() => work.DoomAsync("a call of MessageQueue", error));
        }
        return error;
    }
}
