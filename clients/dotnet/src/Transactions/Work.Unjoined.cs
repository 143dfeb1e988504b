namespace Handfast;

/// <summary>Refuses a client's <c>WithinAsync</c> beside a transaction that has received.</summary>
internal sealed partial class Work
{
    /// <summary>The transaction that has last received in this flow. A forgotten one must still be collected.</summary>
    private static readonly AsyncLocal<WeakReference<Work>> Receiving = new();

    /// <summary>The caller must not be an async method, whose return would undo this.</summary>
    public Work AsReceiver()
    {
        Receiving.Value = new(this);
        return this;
    }

    private static void CheckReceiverHasJoined(string resource)
    {
        if (Receiving.Value?.TryGetTarget(out var receiver) == true
            && receiver is { isOver: false, batchSizes.Count: > 0 }
            && !receiver.Resources.Exists(each => each.Name.Equals(resource, StringComparison.OrdinalIgnoreCase))
            && ScopeCheck.IsSuppressed() != true)
        {
            throw new InvalidOperationException($"a transaction has received a message and has not joined {resource}, "
                + "so a redelivery would repeat the rows and sends of the client's WithinAsync; give the handler a "
                + "HandlerDatabase, or call tx.WithinAsync, or use a scope with TransactionScopeOption.Suppress if the "
                + "work is meant to commit by itself");
        }
    }
}
