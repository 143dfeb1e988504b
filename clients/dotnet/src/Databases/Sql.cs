using System.Data;
using System.Data.Common;
using System.Globalization;

namespace Handfast;

/// <summary>
/// Runs Handfast's own statements on the application's connection, with the driver's asynchronous methods unless the
/// caller is <see cref="Blocking"/>. Statements have no parameters, because drivers differ in their syntax.
/// </summary>
internal sealed class Sql(DbConnection connection)
{
    public DbConnection Connection { get; } = connection;

    /// <summary>The driver's transaction, from <see cref="BeginAsync"/> until <see cref="EndAsync"/>.</summary>
    public DbTransaction? Transaction { get; private set; }

    public bool IsOpen => (Connection.State & ConnectionState.Open) != 0;

    /// <summary>Returns the number of rows that the statements have changed.</summary>
    public async Task<int> ExecuteAsync(string sql)
    {
        using var command = Command(sql);
        return Blocking.IsActive
            ? command.ExecuteNonQuery()
            : await command.ExecuteNonQueryAsync().ConfigureAwait(false);
    }

    /// <summary>Returns the rows of a query as text.</summary>
    public async Task<List<string?[]>> RowsAsync(string sql)
    {
        using var command = Command(sql);
        using var reader = Blocking.IsActive
            ? command.ExecuteReader()
            : await command.ExecuteReaderAsync().ConfigureAwait(false);
        List<string?[]> rows = [];
        while (Blocking.IsActive ? reader.Read() : await reader.ReadAsync().ConfigureAwait(false))
        {
            var values = new object[reader.FieldCount];
            reader.GetValues(values);
            rows.Add(Array.ConvertAll(values, value => value switch
            {
                DBNull => null,
                byte[] bytes => Bytes.Text(bytes),
                _ => Convert.ToString(value, CultureInfo.InvariantCulture),
            }));
        }
        return rows;
    }

    /// <summary>Returns the first value of a query, or null if it has no rows.</summary>
    public async Task<string?> ValueAsync(string sql) =>
        (await RowsAsync(sql).ConfigureAwait(false)).FirstOrDefault()?[0];

#if NET
    public async Task BeginAsync(IsolationLevel level) => Transaction = Blocking.IsActive
        ? Connection.BeginTransaction(level)
        : await Connection.BeginTransactionAsync(level).ConfigureAwait(false);

    public Task CommitAsync() => Blocking.IsActive ? Done(Transaction!.Commit) : Transaction!.CommitAsync();
#else
    public Task BeginAsync(IsolationLevel level) => Done(() => Transaction = Connection.BeginTransaction(level));

    public Task CommitAsync() => Done(Transaction!.Commit);
#endif

    /// <summary>Disposes of the driver's transaction, which rolls back what is still open.</summary>
    public Task EndAsync()
    {
        if (Transaction is not { } ended)
        {
            return Task.CompletedTask;
        }
        Transaction = null;
#if NET
        if (!Blocking.IsActive)
        {
            return ended.DisposeAsync().AsTask();
        }
#endif
        return Done(ended.Dispose);
    }

    private static Task Done(Action action)
    {
        action();
        return Task.CompletedTask;
    }

    private DbCommand Command(string sql)
    {
        var command = Connection.CreateCommand();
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
