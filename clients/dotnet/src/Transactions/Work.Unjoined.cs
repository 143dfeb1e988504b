namespace Handfast;

/// <summary>Refuses a client's <c>WithinAsync</c> beside a transaction that has received.</summary>
internal sealed partial class Work
{
    private const string Savepoint = "SAVEPOINT handfast_same";

    /// <summary>The transaction that has last received in this flow. A forgotten one must still be collected.</summary>
    private static readonly AsyncLocal<WeakReference<Work>> Receiving = new();

    /// <summary>Runs a statement in the framework's transaction, once the body of <c>WithinAsync</c> runs.</summary>
    private Func<string, Task>? inEnclosure;

    /// <summary>The caller must not be an async method, whose return would undo this.</summary>
    public Work AsReceiver()
    {
        Receiving.Value = new(this);
        return this;
    }

    /// <summary>Throws unless the receiver has joined. The returned body checks that it has this connection.</summary>
    private static Func<Task<T>> InReceiver<T>(string resource, Func<string, Task> execute, Func<Task<T>> body)
    {
        if (Receiving.Value?.TryGetTarget(out var receiver) != true
            || receiver is not { isOver: false, batchSizes.Count: > 0 } || ScopeCheck.IsSuppressed() == true)
        {
            return body;
        }
        var joined = receiver.Resources.Find(each => each.Name.Equals(resource, StringComparison.OrdinalIgnoreCase))
            ?? throw Beside($"has not joined {resource}", "give the handler a HandlerDatabase, or call tx.WithinAsync");
        var own = receiver.databases.Find(each => each.Name == joined.Name) is { } branch
            ? branch.ExecuteAsync
            : joined.IsOdbc || receiver.IsPrepared ? null : receiver.inEnclosure;
        return own is null ? body : CheckedAsync;

        // Only the transaction that has set a savepoint can release it.
        async Task<T> CheckedAsync()
        {
            await own(Savepoint).ConfigureAwait(false);
            // As a cause, a missing savepoint would count as an error of the schema.
            return await Tasks.FailureOfAsync(() => execute($"RELEASE {Savepoint}")).ConfigureAwait(false) is null
                ? await body().ConfigureAwait(false)
                : throw Beside($"has another connection to {resource}", "use that connection");
        }
    }

    private static InvalidOperationException Beside(string why, string remedy) => new(
        $"a transaction has received a message and {why}, so a redelivery would repeat the rows and sends of the "
        + $"client's WithinAsync; {remedy}, or use a scope with TransactionScopeOption.Suppress if the work is meant "
        + "to commit by itself");
}
