using System.Collections.Concurrent;
using System.Globalization;
using System.Security.Cryptography;
using System.Text;

namespace Handfast;

/// <summary>The server's latest statements for anchors. They are kept while the client reconnects.</summary>
internal sealed class Anchors(Server server)
{
    private readonly ConcurrentDictionary<string, bool> unlisted = new();
    private volatile List<Fields> resources = [];
    private volatile bool isSupported = true;

    public async Task<bool> LoadAsync(Session session)
    {
        isSupported = session.Version >= Session.AnchorsSince;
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

    /// <summary>Asks again for a resource that has been enlisted, unless that was done or the list has it.</summary>
    public async Task LearnAsync(Session session, string resource)
    {
        if (Find(resource) is not null || IsUnlisted(resource))
        {
            return;
        }
        try
        {
            await LoadAsync(session).ConfigureAwait(false);
        }
        catch (RefusedException)
        {
            // The default anchor needs no list.
        }
        if (Find(resource) is null)
        {
            unlisted[resource] = true;
        }
    }

    /// <summary>Whether the list has lacked the resource after its enlist, as a PostgreSQL without PL/pgSQL.</summary>
    public bool IsUnlisted(string resource) => unlisted.ContainsKey(resource);

    /// <summary>Returns the resource's <c>AnchorSql</c>.</summary>
    public Fields? Find(string resource)
    {
        var digest = Bytes.Hex(Bytes.Sha256(Encoding.UTF8.GetBytes(resource)));
        return resources.Find(each => each.Text(Wire.AnchorSql.Resource) == digest);
    }

    /// <summary>Starts the statement that sets an anchor, unless the server is known to be too old.</summary>
    public Anchor? Set(string resource, Func<string, Task> execute) =>
        isSupported ? new(this, resource, execute) : null;
}

/// <summary>
/// Ties a client's <c>WithinAsync</c> to the database transaction that is open at the call (P137). Its marker row needs
/// two round trips first, and the program may roll back meanwhile. An anchor needs none, and the marker row counts only
/// with it.
/// </summary>
internal sealed class Anchor : IDisposable
{
    private const string Postgres = "postgres-marker", Mysql = "mysql-marker", Sqlite = "sqlite-marker";
    private const string Key = "X'000000000000000000000000000000000000000000000000{token}'";
    private const string Close = "CLOSE handfast_anchor_{slot}";

    /// <summary>The default anchor is a cursor at PostgreSQL, which nests comments, and elsewhere a row.</summary>
    private const string Set =
        $"/* /* */ INSERT INTO handfast_outcome (gtrid, outcome) VALUES ({Key}, 'committed') -- */ "
        + "DECLARE handfast_anchor_{slot} CURSOR WITH HOLD FOR "
        + "SELECT pg_catalog.current_setting('commit before Handfast has prepared, commit only after within')";

    /// <summary>Spares the next transaction, but needs PL/pgSQL. Elsewhere it is a harmless syntax error.</summary>
    private const string CloseIfOpen =
        $"DO U&'BEGIN EXECUTE ''{Close}''!003B EXCEPTION WHEN invalid_cursor_name THEN END' UESCAPE '!'";

    /// <summary>MySQL's errors if the default database is not the resource's. The transaction stays intact.</summary>
    private static readonly string[] MysqlElsewhere = ["1044", "1046", "1049", "1142", "1146"];

    /// <summary>The slots of the running calls. Several clients may share a connection to a database.</summary>
    private static readonly HashSet<int> Slots = [];
    private static readonly RandomNumberGenerator Random = RandomNumberGenerator.Create();

    private readonly Anchors anchors;
    private readonly string resource;
    private readonly Func<string, Task> execute;
    private readonly int slot = 1;
    private readonly string token;

    /// <summary>The server's statements. Without them, this is the default anchor.</summary>
    private readonly Fields? listed;
    private readonly Task setting;

    /// <summary>Whether the enlist has named this anchor to a PostgreSQL that is not listed.</summary>
    private bool closesPlainly;

    public Anchor(Anchors anchors, string resource, Func<string, Task> execute)
    {
        (this.anchors, this.resource, this.execute) = (anchors, resource, execute);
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
        listed = anchors.Find(resource);
        setting = RunAsync(listed?.Text(Wire.AnchorSql.Set) ?? Set);
    }

    public Proto Encode() => new Proto().Number(Wire.Anchor.Slot, slot).Text(Wire.Anchor.Token, token);

    /// <summary>Runs the opening SQL. It throws if the anchor has failed, unless that was harmless.</summary>
    /// <param name="enlisted">The response to the enlist.</param>
    /// <param name="isNamed">Whether the enlist has named this anchor.</param>
    public async Task OpenAsync(Enlisted enlisted, bool isNamed)
    {
        var late = listed is null && enlisted.Kind == Mysql ? SetIfElsewhere(enlisted) : null;
        try
        {
            await setting.ConfigureAwait(false);
        }
        catch (Exception error) when (listed is null && (enlisted.Kind is not (Postgres or Mysql or Sqlite)
            || DatabaseError.In(error)?.Is(Dialect.Mysql, MysqlElsewhere) == true))
        {
            late ??= anchors.Find(resource)?.Text(Wire.AnchorSql.Set);
        }
        closesPlainly = isNamed && enlisted.Kind == Postgres && anchors.Find(resource) is null;
        await RunAsync(isNamed ? late : null).ConfigureAwait(false);
        await Enclosure.RunAsync(execute, enlisted.OpeningSql).ConfigureAwait(false);
        await RunAsync(!isNamed && enlisted.Kind == Postgres ? Close : null).ConfigureAwait(false);
    }

    /// <summary>The server's closing SQL needs PL/pgSQL, which a PostgreSQL that is not listed may lack.</summary>
    public List<string> Closing(List<string> statements) => closesPlainly ? [Fill(Close)] : statements;

    /// <summary>Removes an anchor that the server will not use. At PostgreSQL it would refuse the commit.</summary>
    public async Task UnsetAsync()
    {
        try
        {
            await setting.ConfigureAwait(false);
            var unlisted = anchors.IsUnlisted(resource) ? Close : CloseIfOpen;
            await RunAsync(listed is null ? unlisted : listed.TextOrNull(Wire.AnchorSql.Unset)).ConfigureAwait(false);
        }
        catch (Exception)
        {
            // The database is no PostgreSQL, or the program's next statement shows that its transaction is over.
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

    /// <summary>In another default database, the default anchor has failed, or the server does not see it.</summary>
    private static string SetIfElsewhere(Enlisted enlisted)
    {
        var name = enlisted.Schema.Substring(1, enlisted.Schema.Length - 2).Replace("``", "`").Replace("'", "''");
        return $"INSERT INTO {enlisted.OutcomeTable} (gtrid, outcome) "
            + $"SELECT {Key}, 'committed' FROM DUAL WHERE NOT (DATABASE() <=> '{name}')";
    }

    private string Fill(string template) => template.Replace("{slot}", $"{slot}").Replace("{token}", token);

    private async Task RunAsync(string? template)
    {
        if (template is not null)
        {
            await execute(Fill(template)).ConfigureAwait(false);
        }
    }
}
