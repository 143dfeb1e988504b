using System.Data;
using System.Data.Common;
using System.Diagnostics.CodeAnalysis;

namespace Handfast.Tests;

/// <summary>The ways of drivers that the tests cannot install.</summary>
internal static class DatabaseTests
{
    [Test]
    public static void MySqlConnectorsFailureToConnectIsALostConnection() =>
        Assert.True(DatabaseError.In(new MySqlException(1042)) is { Database: "mysql", IsDisconnect: true });

    [Test]
    public static void OnlyTheTextOfAProbeIsKeptForAnEncryptedMessage()
    {
        const string Copy = "this is a copy of the database that the Handfast server uses, in transaction 7";
        var fact = DatabaseError.In(new MySqlException(1231, $"secret '{Copy}'"))!.Encode(Step.Close, [], true);
        Assert.Equal(Copy, new Fields([0x0a, .. fact.Delimited()]).Only().Text(Wire.DatabaseError.Message));
    }

    [Test]
    public static void ALongErrorTextKeepsTheApplicationsFileAndLine()
    {
        var error = Assert.Throws<FormatException>(() => throw new FormatException(new string('€', 1_000)));
        Assert.Contains("€ (at DatabaseTests.cs:", Location.Shortened(Verdict.Of(error, 0, [], [], false).Reason));
    }

    [Test]
    public static async Task AnOpenReaderOfNpgsqlIsNoErrorOfTheDatabase()
    {
        using var connection = new NpgsqlConnection(ConnectionState.Open | ConnectionState.Fetching);
        var branch = Branch(connection);
        Assert.Equal(null, DatabaseError.In(await Assert.ThrowsAsync<DbException>(branch.CloseAsync)));
        await branch.RollBackAsync();
        Assert.Equal((false, ConnectionState.Closed), (branch.IsLost, connection.State));
    }

    [Test]
    public static async Task ABrokenConnectionOfNpgsqlWasNotClosedByTheProgram()
    {
        using NpgsqlConnection broken = new(ConnectionState.Broken), closed = new(ConnectionState.Closed);
        var branch = Branch(broken);
        Assert.Equal((false, true), (branch.IsGivenAway, Branch(closed).IsGivenAway));
        await branch.RollBackAsync();
        Assert.True(branch.IsLost);
    }

    private static DatabaseBranch Branch(DbConnection connection)
    {
        var script = new Proto().Text(Wire.Script.Close, "SELECT 1").Text(Wire.Script.RollBack, "ROLLBACK");
        var answer = new Fields([.. new Proto().Message(Wire.Enlisted.Script, script).Delimited().Skip(1)]);
        return new(new(answer, null!, "", 0), connection);
    }

    private sealed class MySqlException(int number, string text = "") : DbException(text)
    {
        public int Number => number;
    }

    private sealed class NpgsqlOperationInProgressException : DbException;

    /// <summary>As in Npgsql, <see cref="State"/> hides a broken connection, and a second command is refused.</summary>
    private sealed class NpgsqlConnection(ConnectionState state) : DbConnection
    {
        public ConnectionState FullState { get; private set; } = state;

        public override ConnectionState State => FullState & ConnectionState.Open;

        [AllowNull]
        public override string ConnectionString { get; set; } = "";

        public override string Database => "";

        public override string DataSource => "";

        public override string ServerVersion => "";

        public override void Close() => FullState = ConnectionState.Closed;

        public override void Open() => throw new NotSupportedException();

        public override void ChangeDatabase(string databaseName) => throw new NotSupportedException();

        protected override DbTransaction BeginDbTransaction(IsolationLevel isolationLevel) =>
            throw new NotSupportedException();

        protected override DbCommand CreateDbCommand() => throw new NpgsqlOperationInProgressException();
    }
}
