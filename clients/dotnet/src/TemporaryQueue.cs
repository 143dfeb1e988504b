namespace Handfast;

/// <summary>
/// A queue with a name that the server has drawn. It has a connection of its own, and ends with it: when it or its
/// client is disposed, or when the server restarts or fails over.
/// </summary>
public sealed partial class TemporaryQueue : IDisposable
{
    private readonly Session session;

    private TemporaryQueue(Session session, string name) => (this.session, Name) = (session, name);

    /// <summary>The name, which senders and receivers use like that of any queue.</summary>
    public string Name { get; }

    /// <summary>Deletes the queue with its messages.</summary>
    public void Dispose() => Blocking.Run(CloseAsync);

    internal static async Task<TemporaryQueue> OpenAsync(
        Server server, IEnumerable<KeyValuePair<string, string>>? settings, CancellationToken token)
    {
        var session = await server.TakeAsync(token).ConfigureAwait(false);
        try
        {
            var name = await CreateAsync(session, settings).ConfigureAwait(false);
            server.Reserved[session] = true;
            return new(session, name);
        }
        catch
        {
            server.Keep(session);
            throw;
        }
    }

    internal static async Task<string> CreateAsync(
        Session session, IEnumerable<KeyValuePair<string, string>>? settings)
    {
        var request = new Proto().Messages(Wire.CreateTemporaryQueue.Settings, QueueInfo.Encode(settings));
        return (await session.AskAsync(Ask.CreateTemporaryQueue, request).ConfigureAwait(false))
            .Text(Wire.TemporaryQueue.Name);
    }

    private async Task CloseAsync()
    {
        if (session.Server.Reserved.TryRemove(session, out _))
        {
            await session.AskOrCloseAsync(Ask.DeleteQueue, new Proto().Text(Wire.DeleteQueue.Name, Name))
                .ConfigureAwait(false);
            session.Dispose();
        }
    }
}
