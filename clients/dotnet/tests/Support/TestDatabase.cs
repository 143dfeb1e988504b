using System.Data.Common;
using System.Text.Json.Nodes;

namespace Handfast.Tests;

/// <summary>A database of a test server. Its table <c>booking (body)</c> refuses the body "bad".</summary>
internal sealed record TestDatabase(string Name, string Url)
{
    /// <summary>The database that <c>HANDFAST_TEST_POSTGRES</c> names, if any. The tests share it.</summary>
    public static TestDatabase? Postgres => field ??= Named("HANDFAST_TEST_POSTGRES");

    /// <summary>The same for <c>HANDFAST_TEST_MARIADB</c>.</summary>
    public static TestDatabase? Mariadb => field ??= Named("HANDFAST_TEST_MARIADB");

    private static Uri OdbcUrl => new(Environment.GetEnvironmentVariable("HANDFAST_TEST_ODBC")
        ?? throw new InvalidOperationException("set HANDFAST_TEST_ODBC to the URL of a PostgreSQL"));

    /// <summary>
    /// Creates a database for each dialect in the PostgreSQL that <c>HANDFAST_TEST_ODBC</c> names, and registers them
    /// as ODBC resources.
    /// </summary>
    public static TestDatabase[] Odbc(params string[] dialects)
    {
        var url = OdbcUrl;
        var directory = TestServer.Shared.Directory;
        using var connection = Drivers.Open(url.OriginalString);
        var sources = Array.ConvertAll(dialects, dialect =>
        {
            var name = $"shop_{Guid.NewGuid():N}"[..16];
            connection.Execute($"create database {name}");
            File.WriteAllText($"{directory}/{name}.toml", dialect);
            File.AppendAllLines($"{directory}/odbc.ini", [
                $"[{name}]", $"Driver={Drivers.Psqlodbc}", $"Servername={url.Host}", $"Port={url.Port}",
                $"Username={url.UserInfo}", $"Database={name}",
            ]);
            return name;
        });
        // A qualification mostly waits.
        var added = sources.Select(name => Task.Factory.StartNew(
            () => Register(
                TestServer.Shared,
                $"{new Uri(url, name)}", $"odbc://{name}", "--dialect-file", $"{directory}/{name}.toml"),
            TaskCreationOptions.LongRunning));
        return Task.WhenAll(added).GetAwaiter().GetResult();
    }

    /// <summary>Creates a database in that PostgreSQL, and registers it for two-phase commit.</summary>
    public static TestDatabase TwoPhase()
    {
        var name = $"stock_{Guid.NewGuid():N}"[..16];
        using var connection = Drivers.Open(OdbcUrl.OriginalString);
        connection.Execute($"create database {name}");
        return Register(TestServer.Shared, $"{new Uri(OdbcUrl, name)}", null, "--two-phase");
    }

    /// <summary>Creates a SQLite file.</summary>
    public static TestDatabase Sqlite() => Sqlite(TestServer.Shared);

    public static TestDatabase Sqlite(TestServer server) =>
        Register(server, $"sqlite:{server.Directory}/{Guid.NewGuid():N}.db");

    public bool IsSqlite => Url.StartsWith("sqlite:", StringComparison.Ordinal);

    public DbConnection Open() => Drivers.Open(Url);

    public HandlerDatabase<DbTransaction> Within() => HandlerDatabase.Within<DbTransaction>(Name, AdaptAsync);

    /// <summary>A worker's adapter for the plain driver.</summary>
    public async Task AdaptAsync(WithinCallback<DbTransaction> run)
    {
        await using var connection = Open();
        await using var work = await connection.BeginTransactionAsync();
        await run(work, sql => work.ExecuteAsync(sql));
        await work.CommitAsync();
    }

    public string[] Bodies()
    {
        using var connection = Open();
        using var query = connection.CreateCommand();
        query.CommandText = "select body from booking order by body";
        using var rows = query.ExecuteReader();
        return [.. rows.Cast<DbDataRecord>().Select(row => row.GetString(0))];
    }

    private static TestDatabase? Named(string variable) =>
        Environment.GetEnvironmentVariable(variable) is { } url ? Register(TestServer.Shared, url) : null;

    private static TestDatabase Register(TestServer server, string url, string? address = null, params string[] flags)
    {
        var database = new TestDatabase($"db-{Guid.NewGuid():N}"[..16], url);
        using (var connection = database.Open())
        {
            connection.Execute("create table booking (body text check (body <> 'bad'))");
        }
        server.Run(["resource", "add", database.Name, "--database", address ?? url, .. flags]);
        // The server refuses a resource until it has reached it.
        Assert.True(SpinWait.SpinUntil(() => database.IsAttached(server), Assert.Patience));
        return database;
    }

    private bool IsAttached(TestServer server) => JsonNode.Parse(server.Run("resource", "list", "--output", "json"))!
        .AsArray().Any(each => (string?)each!["name"] == Name && (bool)each["attached"]!);
}
