namespace Handfast;

/// <summary>
/// A lease under which only its own transactions can receive from a queue. A background thread renews it until the
/// reader is disposed.
/// </summary>
public sealed partial class ExclusiveReader : IDisposable
{
    /// <summary>A lease lasts a little longer than so many of the server's keep-alive intervals (P23).</summary>
    private const int KeepAlivesMissed = 3;

    private readonly string queue;

    /// <summary>
    /// The server binds the lease to this session, so the reader lends it to one transaction at a time.
    /// </summary>
    private readonly Session session;
    private int isLent;

    private ExclusiveReader(string queue, Session session) => (this.queue, this.session) = (queue, session);

    /// <summary>
    /// Whether the lease is still held, as far as this client knows. If it is lost, open a new reader.
    /// </summary>
    public bool IsHeld => !session.IsClosed;

    /// <summary>Creates a transaction that can receive from the queue. A reader runs one at a time.</summary>
    public HandfastTransaction Begin(TimeSpan? timeout = null) =>
        new(new(session.Server.OutsideOfScope(), timeout, _ => Task.FromResult(Lend()), TakeBack));

    /// <summary>Releases the lease, and rolls back a transaction that is still active.</summary>
    public void Dispose() => Blocking.Run(CloseAsync);

    internal static async Task<ExclusiveReader> OpenAsync(
        Server server, string queue, long waitMs, CancellationToken token)
    {
        var session = await server.TakeAsync(token).ConfigureAwait(false);
        try
        {
            var request = new Proto().Text(Wire.OpenExclusive.Queue, queue).Number(Wire.OpenExclusive.WaitMs, waitMs);
            await session.WaitForAsync(Ask.OpenExclusive, request, token).ConfigureAwait(false);
        }
        catch
        {
            session.Dispose();
            throw;
        }
        server.Reserved[session] = true;
        Background.Start("lease", () => Renew(session));
        return new(queue, session);
    }

    private static void Renew(Session session)
    {
        var interval = session.Welcome.Number(Wire.Welcome.KeepAliveMs);
        while (!session.IsClosed)
        {
            var renewedAt = Clock.Now;
            session.KeepAlive();
            Thread.Sleep((int)Math.Max(1, interval / KeepAlivesMissed));
            if (Clock.Now - renewedAt >= KeepAlivesMissed * interval)
            {
                // The process stood still, and another reader may have the queue.
                session.Dispose();
            }
        }
        session.Server.Reserved.TryRemove(session, out _);
    }

    private Session Lend()
    {
        if (!IsHeld)
        {
            throw new InvalidOperationException(
                $"the exclusive reader of {queue} is closed or has lost its lease; open a new one");
        }
        return Interlocked.Exchange(ref isLent, 1) == 0
            ? session
            : throw new InvalidOperationException(
                "an exclusive reader runs one transaction at a time; end the other first");
    }

    private void TakeBack(Session used)
    {
        if (!used.IsIdle)
        {
            used.Dispose();
        }
        Volatile.Write(ref isLent, 0);
    }

    private async Task CloseAsync()
    {
        if (Interlocked.Exchange(ref isLent, 1) == 0)
        {
            await session.AskOrCloseAsync(Ask.CloseExclusive, new Proto().Text(Wire.CloseExclusive.Queue, queue))
                .ConfigureAwait(false);
        }
        session.Dispose();
    }
}
