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

    public async Task<bool> LoadAsync(Session session)
    {
        var answer = await session.AskAsync(Ask.ListAnchors, new(), Session.Patience).ConfigureAwait(false);
        resources = answer.Messages(Wire.Anchors.Resources);
        return true;
    }

    /// <summary>Asks again. A failure leaves the list as it is until the next connection, so nobody waits.</summary>
    public Task RefreshAsync() => Tasks.FailureOfAsync(() => server.WithAsync(LoadAsync, server.Closing));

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
        unlisted[resource] = Find(resource) is null;
    }

    /// <summary>Whether the list has lacked the resource after its enlist, as a PostgreSQL without PL/pgSQL.</summary>
    public bool IsUnlisted(string resource) => unlisted.TryGetValue(resource, out var isSo) && isSo;

    /// <summary>Returns the resource's <c>AnchorSql</c>.</summary>
    public Fields? Find(string resource)
    {
        var digest = Bytes.Hex(Bytes.Sha256(Encoding.UTF8.GetBytes(resource)));
        return resources.Find(each => each.Text(Wire.AnchorSql.Resource) == digest);
    }
}

/// <summary>
/// Ties a client's <c>WithinAsync</c> to the database transaction that is open at the call (P137). Its marker row needs
/// two round trips first, and the program may roll back meanwhile. An anchor needs none, and the marker row counts only
/// with it.
/// </summary>
internal sealed class Anchor : IDisposable
{
    private const string MysqlDuplicateKey = "1062";
    private const string Key = "X'000000000000000000000000000000000000000000000000{token}'";
    private const string Close = "CLOSE handfast_anchor_{slot}";

    private const string Row = $"(gtrid, outcome) VALUES ({Key}, 'committed')";
    private const string SetSavepoint = "SAVEPOINT handfast_{token}";

    /// <summary>
    /// The default anchor. Only MariaDB and MySQL run a comment that starts with <c>!</c>, and PostgreSQL nests
    /// comments while SQLite does not. At other databases it fails without an effect.
    /// </summary>
    private const string Set =
        $"/*! {SetSavepoint} -- */ /* /* */ INSERT INTO handfast_outcome {Row} -- */ "
        + "DECLARE handfast_anchor_{slot} CURSOR WITH HOLD FOR "
        + "SELECT pg_catalog.current_setting('commit before Handfast has prepared, commit only after within')\n/*! */";

    /// <summary>Spares the next transaction, but needs PL/pgSQL. Elsewhere it is a harmless syntax error.</summary>
    private const string CloseIfOpen =
        $"DO U&'BEGIN EXECUTE ''{Close}''!003B EXCEPTION WHEN invalid_cursor_name THEN END' UESCAPE '!'";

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

    /// <summary>Starts the statement that sets the anchor.</summary>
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

    /// <summary>Runs the opening SQL. It throws if the anchor has failed.</summary>
    public async Task OpenAsync(Enlisted enlisted)
    {
        if (listed is null && enlisted.IsOdbc)
        {
            // An anchor that is set only now could be in the connection's next transaction.
            await UnsetAsync().ConfigureAwait(false);
            var text = $"this client had not loaded the statements for {resource} yet, and nothing was sent; repeat "
                + "the transaction, and create the client with ConnectAsync to avoid this";
            throw new JoinException(text, isRetryable: true);
        }
        await setting.ConfigureAwait(false);
        if (listed is null && enlisted.IsMysql)
        {
            await ReplaceAsync(enlisted).ConfigureAwait(false);
        }
        closesPlainly = enlisted.IsPostgres && anchors.Find(resource) is null;
        await enlisted.OpenAsync(execute).ConfigureAwait(false);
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
            var unset = listed is null ? unlisted : listed.TextOrNull(Wire.AnchorSql.Unset);
            await (unset is null ? Task.CompletedTask : RunAsync(unset)).ConfigureAwait(false);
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

    /// <summary>If the savepoint is still there behind the row, the row is in the transaction of the call.</summary>
    private async Task ReplaceAsync(Enlisted enlisted)
    {
        var schema = enlisted.Resource.TextOrNull(Wire.Resource.Schema) is { } name ? $"{name}." : "";
        try
        {
            await RunAsync($"INSERT INTO {schema}handfast_outcome {Row}").ConfigureAwait(false);
        }
        catch (Exception error) when (DatabaseError.In(error) is { Number: MysqlDuplicateKey })
        {
            // MySqlConnector drops the first comments of a prepared statement, so the default anchor was this row.
            return;
        }
        try
        {
            await RunAsync($"RELEASE {SetSavepoint}").ConfigureAwait(false);
        }
        catch (Exception error) when (DatabaseError.In(error) is not { IsDisconnect: true }
            && !Verdict.Causes(error).Any(each => each is OperationCanceledException or TimeoutException))
        {
            var text = $"the transaction at {resource} has ended while WithinAsync was starting, and nothing was sent; "
                + "call it in an open transaction, and wait for it before you end that or a savepoint";
            throw new RolledBackException(text, enlisted.Gtrid, isRetryable: false, null);
        }
    }

    private string Fill(string template) => template.Replace("{slot}", $"{slot}").Replace("{token}", token);

    private async Task RunAsync(string template) => await execute(Fill(template)).ConfigureAwait(false);
}
