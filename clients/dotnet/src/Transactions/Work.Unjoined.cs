using System.Collections.Concurrent;

namespace Handfast;

/// <summary>Warns of a transaction whose handler writes only through a client's <c>WithinAsync</c>.</summary>
internal sealed partial class Work
{
    /// <summary>The <see cref="clientsResources"/> of the transaction that has last received in this flow.</summary>
    private static readonly AsyncLocal<ConcurrentDictionary<string, bool>> Receiving = new();

    private ConcurrentDictionary<string, bool>? clientsResources;

    /// <summary>The caller must not be an async method, whose return would undo this.</summary>
    public Work AsReceiver()
    {
        Receiving.Value = clientsResources ??= new(concurrencyLevel: 1, capacity: 1);
        return this;
    }

    private void WarnIfUnjoined()
    {
        if (clientsResources is not { IsEmpty: false } || batchSizes.Count == 0)
        {
            return;
        }
        var joined = databases.Select(each => each.Name).Append(enclosure?.Resource ?? "");
        foreach (var resource in clientsResources.Keys.Except(joined, StringComparer.OrdinalIgnoreCase))
        {
            Warning.Once("a transaction has received a message, and has used only the client's WithinAsync at "
                + $"{resource}, so a redelivery repeats its rows and sends; put that work inside of tx.WithinAsync");
        }
    }
}
