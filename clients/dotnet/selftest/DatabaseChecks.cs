using System.Data.Common;
using System.Globalization;
using System.Transactions;
using Handfast.Messaging;
using static Handfast.SelfTest.ScratchQueue;

namespace Handfast.SelfTest;

/// <summary>Scopes with a queue and SqlClient. Each is judged by the stored messages and rows.</summary>
internal sealed class DatabaseChecks(string resource, string settings)
{
    public const string Provider = "System.Data.SqlClient";

    private readonly string table = $"selftest_{Guid.NewGuid():N}";

    public void Run(Report report)
    {
        if (!report.Check("create a table", () => Execute($"create table {table} (id int)")))
        {
            return;
        }
        report.Check("a scope with SqlClient commits", Shipment, queue => Book(queue, 1, scope => scope.Complete()));
        report.Check("a scope with SqlClient rolls back", Order, queue => Book(queue, 0, _ => { }));
        report.Check("a scope with two open connections rolls back", Order, queue => Book(queue, 0, Escalate));
        report.Check("drop the table", () => Execute($"drop table {table}"));
    }

    private void Book(MessageQueue queue, int expectedRows, Action<TransactionScope> end)
    {
        Execute($"delete from {table}");
        using (var scope = new TransactionScope())
        {
            Ship(queue);
            using (var connection = Open())
            {
                Ambient.Enlist(resource, connection);
            }
            // This connection must get the session of the first one.
            Execute($"insert into {table} values (1)");
            end(scope);
        }
        var rows = Convert.ToInt32(Execute($"select count(*) from {table}"), CultureInfo.InvariantCulture);
        Report.Expect("rows", expectedRows, rows);
    }

    private void Escalate(TransactionScope scope)
    {
        try
        {
            using (Open())
            {
                Execute($"insert into {table} values (2)");
            }
            scope.Complete();
            scope.Dispose();
        }
        catch (Exception error) when (error is TransactionException or DbException or PlatformNotSupportedException)
        {
            // Without MSDTC the second connection fails to open. With it, Handfast refuses the commit.
        }
    }

    private object? Execute(string sql)
    {
        using var connection = Open();
        using var command = connection.CreateCommand();
        command.CommandText = sql;
        return command.ExecuteScalar();
    }

    private DbConnection Open()
    {
        var connection = DbProviderFactories.GetFactory(Provider).CreateConnection()!;
        connection.ConnectionString = settings;
        connection.Open();
        return connection;
    }
}
