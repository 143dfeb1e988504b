using System.Globalization;
using System.Security.Cryptography;
using System.Text;

namespace Handfast;

/// <summary>The server's latest statements for anchors. They are kept while the client reconnects.</summary>
internal sealed class Anchors(Server server)
{
    private volatile List<Fields> resources = [];

    public async Task<bool> LoadAsync(Session session)
    {
        resources = session.Version < Session.AnchorsSince
            ? []
            : (await session.AskAsync(Ask.ListAnchors, new(), Session.Patience).ConfigureAwait(false))
                .Messages(Wire.Anchors.Resources);
        return true;
    }

    /// <summary>Asks again. A failure leaves the list as it is, so nobody needs to wait for this.</summary>
    public async Task RefreshAsync()
    {
        try
        {
            await server.WithAsync(LoadAsync, server.Closing).ConfigureAwait(false);
        }
        catch (Exception)
        {
            // The next connection asks too.
        }
    }

    /// <summary>Starts the statement that sets an anchor, unless the resource is not in the list.</summary>
    public Anchor? Set(string resource, Func<string, Task> execute)
    {
        var digest = Bytes.Hex(Bytes.Sha256(Encoding.UTF8.GetBytes(resource)));
        var sql = resources.Find(each => each.Text(Wire.AnchorSql.Resource) == digest);
        return sql is null ? null : new(sql, execute);
    }
}

/// <summary>
/// Ties a client's <c>WithinAsync</c> to the database transaction that is open at the call (P137). Its marker row needs
/// two round trips first, and the program may roll back meanwhile. An anchor needs none, and the marker row counts only
/// with it.
/// </summary>
internal sealed class Anchor : IDisposable
{
    /// <summary>The slots of the running calls. Several clients may share a connection to a database.</summary>
    private static readonly HashSet<int> Slots = [];
    private static readonly RandomNumberGenerator Random = RandomNumberGenerator.Create();

    private readonly Fields sql;
    private readonly Func<string, Task> execute;
    private readonly int slot = 1;
    private readonly string token;

    /// <param name="sql">The resource's <c>AnchorSql</c>.</param>
    /// <param name="execute">The program's function.</param>
    public Anchor(Fields sql, Func<string, Task> execute)
    {
        (this.sql, this.execute) = (sql, execute);
        var random = new byte[8];
        Random.GetBytes(random);
        token = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds().ToString("x16", CultureInfo.InvariantCulture)
            + Bytes.Hex(random);
        lock (Slots)
        {
            while (!Slots.Add(slot))
            {
                slot++;
            }
        }
        Setting = RunAsync(Wire.AnchorSql.Set);
    }

    /// <summary>The result of the statement that sets the anchor.</summary>
    public Task Setting { get; }

    public Proto Encode() => new Proto().Number(Wire.Anchor.Slot, slot).Text(Wire.Anchor.Token, token);

    /// <summary>Removes an anchor that the server will not use. At PostgreSQL it would refuse the commit.</summary>
    public async Task UnsetAsync()
    {
        try
        {
            await Setting.ConfigureAwait(false);
            await RunAsync(Wire.AnchorSql.Unset).ConfigureAwait(false);
        }
        catch (Exception)
        {
            // The database's transaction has failed or ended, which the program's next statement shows.
        }
    }

    /// <summary>Frees the slot. No statement of the call may follow.</summary>
    public void Dispose()
    {
        lock (Slots)
        {
            Slots.Remove(slot);
        }
    }

    private async Task RunAsync(TextField statement)
    {
        if (sql.TextOrNull(statement) is { } template)
        {
            await execute(template.Replace("{slot}", $"{slot}").Replace("{token}", token)).ConfigureAwait(false);
        }
    }
}
