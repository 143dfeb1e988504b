using System.Data.Common;
using System.Text.Json.Nodes;

namespace Handfast.Tests;

/// <summary>A database of the shared server. Its table <c>booking (body)</c> refuses the body "bad".</summary>
internal sealed record TestDatabase(string Name, string Url)
{
    /// <summary>The database that <c>HANDFAST_TEST_POSTGRES</c> names, if any. The tests share it.</summary>
    public static TestDatabase? Postgres => field ??= Named("HANDFAST_TEST_POSTGRES");

    /// <summary>The same for <c>HANDFAST_TEST_MARIADB</c>.</summary>
    public static TestDatabase? Mariadb => field ??= Named("HANDFAST_TEST_MARIADB");

    /// <summary>Creates a SQLite file.</summary>
    public static TestDatabase Sqlite() => Register($"sqlite:{TestServer.Shared.Directory}/{Guid.NewGuid():N}.db");

    public DbConnection Open() => Drivers.Open(Url);

    public string[] Bodies()
    {
        using var connection = Open();
        var rows = Blocking.Run(() => new Sql(connection).RowsAsync("select body from booking order by body"));
        return [.. rows.Select(row => row[0]!)];
    }

    private static TestDatabase? Named(string variable) =>
        Environment.GetEnvironmentVariable(variable) is { } url ? Register(url) : null;

    private static TestDatabase Register(string url)
    {
        var database = new TestDatabase($"db-{Guid.NewGuid():N}"[..16], url);
        using (var connection = database.Open())
        {
            connection.Execute("create table booking (body text check (body <> 'bad'))");
        }
        TestServer.Shared.Run("resource", "add", database.Name, "--database", url);
        // The server refuses a resource until it has reached it.
        Assert.True(SpinWait.SpinUntil(database.IsAttached, Assert.Patience));
        return database;
    }

    private bool IsAttached() => JsonNode.Parse(TestServer.Shared.Run("resource", "list", "--output", "json"))!
        .AsArray().Any(each => (string?)each!["name"] == Name && (bool)each["attached"]!);
}
