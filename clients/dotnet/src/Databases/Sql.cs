using System.Data;
using System.Data.Common;

namespace Handfast;

/// <summary>
/// Runs Handfast's own statements on the application's connection, with the driver's asynchronous methods unless the
/// caller is <see cref="Blocking"/>. Statements have no parameters, because drivers differ in their syntax.
/// </summary>
/// <param name="connection">The connection.</param>
/// <param name="database">See <see cref="Enlisted.Database"/>.</param>
internal sealed class Sql(DbConnection connection, string? database = null)
{
    /// <summary>The driver's transaction, from <see cref="BeginAsync"/> until <see cref="EndAsync"/>.</summary>
    public DbTransaction? Transaction { get; private set; }

    public bool IsOpen => (connection.State & ConnectionState.Open) != 0;

    /// <summary>Npgsql calls a broken connection closed, and tells the difference in a property of its own.</summary>
    public bool IsBroken => DatabaseError.Property(connection, "FullState") is ConnectionState.Broken;

    /// <summary>For this level, the drivers of SQLite send BEGIN IMMEDIATE.</summary>
    private IsolationLevel Level => database == "sqlite" ? IsolationLevel.Serializable : IsolationLevel.Unspecified;

    public async Task ExecuteAsync(string sql)
    {
        using var command = Command(sql);
        _ = Blocking.IsActive ? command.ExecuteNonQuery() : await command.ExecuteNonQueryAsync().ConfigureAwait(false);
    }

    /// <summary>Stops at the first error. Only PostgreSQL's drivers all take several statements at once.</summary>
    public Task RunAsync(List<string> statements) => database == "postgres" && statements.Count > 0
        ? ExecuteAsync(string.Join("; ", statements))
        : Enclosure.RunAsync(ExecuteAsync, statements);

    /// <summary>Returns the first value of a query, and blocks.</summary>
    public string? Value(string sql)
    {
        using var command = Command(sql);
        return command.ExecuteScalar()?.ToString();
    }

    /// <summary>Fails inside a transaction, unless <see cref="BeginAsync"/> does so, as with Npgsql.</summary>
    /// <param name="statement">The script's statement for this.</param>
    public Task RequireIdleAsync(string? statement) => RunAsync(database switch
    {
        // Some drivers nest their transactions, and then send no BEGIN.
        "sqlite" => ["BEGIN", "ROLLBACK"],
        // ODBC knows only the transactions that it has begun. This must precede the first query of one.
        "postgres" when connection.GetType().Name == "OdbcConnection" => ["SET TRANSACTION NOT DEFERRABLE"],
        _ => statement is null ? [] : [statement],
    });

#if NET
    public async Task BeginAsync() => Transaction = Blocking.IsActive
        ? connection.BeginTransaction(Level)
        : await connection.BeginTransactionAsync(Level).ConfigureAwait(false);
#else
    public Task BeginAsync() => Task.FromResult(Transaction = connection.BeginTransaction(Level));
#endif

    /// <summary>Disposes of the driver's transaction, which the script has ended.</summary>
    public async Task EndAsync()
    {
        if (database != "sqlite" || Transaction is null)
        {
            await DisposeTransactionAsync().ConfigureAwait(false);
            return;
        }
        // The driver's rollback fails without a transaction, and does nothing if it has seen the program end its own.
        await Tasks.FailureOfAsync(() => ExecuteAsync("BEGIN")).ConfigureAwait(false);
        await DisposeTransactionAsync().ConfigureAwait(false);
        await Tasks.FailureOfAsync(() => ExecuteAsync("BEGIN")).ConfigureAwait(false);
        await ExecuteAsync("ROLLBACK").ConfigureAwait(false);
    }

    private Task DisposeTransactionAsync()
    {
        (var ended, Transaction) = (Transaction, null);
#if NET
        if (ended is not null && !Blocking.IsActive)
        {
            return ended.DisposeAsync().AsTask();
        }
#endif
        ended?.Dispose();
        return Task.CompletedTask;
    }

    private DbCommand Command(string sql)
    {
        var command = connection.CreateCommand();
        command.CommandText = sql;
        try
        {
            // Most drivers take the connection away from a transaction that has ended.
            command.Transaction = Transaction?.Connection is null ? null : Transaction;
        }
        catch (InvalidOperationException)
        {
            // Npgsql refuses such a transaction instead, and any driver may refuse one that is disposed.
        }
        return command;
    }
}
