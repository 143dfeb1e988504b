using System.ComponentModel;
using System.Data.Common;
using System.Transactions;
using Handfast.Messaging;
using static Handfast.Messaging.Tests.Msmq;

namespace Handfast.Tests;

/// <summary>Resources that the server reaches over ODBC, while the program keeps its own driver.</summary>
internal static class OdbcTests
{
    private const string Insert = "insert into booking values ('row')";

    private static readonly Lazy<TestDatabase[]> Registered = new(() =>
    {
        using var file = new StreamReader(typeof(OdbcTests).Assembly.GetManifestResourceStream("postgres.toml")!);
        var dialect = file.ReadToEnd();
        return TestDatabase.Odbc(dialect, "durable = true", $"{dialect}\nclosing = [\"SELECT 1\"]");
    });

    /// <summary>The server sees its open markers, as at SQL Server.</summary>
    private static TestDatabase Visible => Emptied(0);

    /// <summary>Only the closing SQL finds its markers, as at Oracle.</summary>
    private static TestDatabase Hidden => Emptied(1);

    /// <summary>The server sees its open markers, but its dialect has closing SQL.</summary>
    private static TestDatabase WithClosing => Emptied(2);

    private static TestServer Server => TestServer.Shared;

    [Test]
    public static async Task MessagesFollowTheDatabaseAndAHiddenRollbackDeadLetters()
    {
        foreach (var ledger in (TestDatabase[])[Visible, Hidden, WithClosing])
        {
            var (orders, shipments) = (Server.NewQueue("a", "b"), Server.NewQueue());
            using var connection = ledger.Open();
            await Assert.ThrowsAsync<RolledBackException>(() => BookAsync([Insert], "rollback"));
            await BookAsync([Insert], "commit");
            Assert.Equal(["b"], await Server.TextsAsync(orders));
            var error = await Assert.ThrowsAsync<RolledBackException>(() => BookAsync(["rollback", Insert], "commit"));
            Assert.Contains("dead-lettered", error.Message);
            Assert.Equal([], await Server.TextsAsync(orders));
            Assert.Equal(["a"], await Server.TextsAsync(shipments));
            Assert.Equal(["row", "row"], ledger.Bodies());

            Task BookAsync(string[] statements, string end) => Server.Client.RunAsync(async tx =>
            {
                var order = await tx.ReceiveAsync(orders, Assert.Patience);
                connection.Execute("begin");
                await tx.WithinAsync(ledger.Name, Executor(connection), async () =>
                {
                    Array.ForEach(statements, sql => connection.Execute(sql));
                    await tx.SendAsync(shipments, order!.Text);
                });
                connection.Execute(end);
            });
        }
    }

    [Test]
    public static async Task AFirstCallIsRefusedWithoutATraceAndAnOvertakenOneSendsNothing()
    {
        // PostgreSQL takes the default anchor as its guard, and most other databases refuse it.
        foreach (var (ledger, refusesDefault) in ((TestDatabase, bool)[])[(Visible, false), (Hidden, true)])
        {
            var queue = Server.NewQueue();
            using var client = new HandfastClient(Server.Url);
            using var connection = ledger.Open();
            connection.Execute("begin");
            Assert.True((await Assert.ThrowsAsync<JoinException>(() => SendAsync("first"))).IsRetryable);
            connection.Execute("commit");

            connection.Execute("begin");
            Task overtaken;
            lock (queue)
            {
                overtaken = SendAsync("overtaken");
                connection.Execute("rollback; begin");
            }
            await Assert.ThrowsAsync<RolledBackException>(() => overtaken);
            connection.Execute("commit");

            connection.Execute("begin");
            await SendAsync("repeated");
            connection.Execute("commit");
            await Assert.EventuallyAsync(async () => (await Server.TextsAsync(queue)).Contains("repeated"));
            Assert.Equal(["repeated"], await Server.TextsAsync(queue));

            Task SendAsync(string text) => client.WithinAsync(ledger.Name, Execute, tx => tx.SendAsync(queue, text));

            Task Execute(string sql)
            {
                lock (queue)
                {
                    return refusesDefault && sql.StartsWith("/*", StringComparison.Ordinal)
                        ? throw new DriverException("42000")
                        : Executor(connection)(sql);
                }
            }
        }
    }

    [Test]
    public static async Task AJoinIsRefused()
    {
        var ledger = Visible;
        using var connection = ledger.Open();
        await using var tx = Server.Client.Begin();
        var error = await Assert.ThrowsAsync<JoinException>(() => tx.JoinAsync(ledger.Name, connection));
        Assert.Contains("WithinAsync", error.Message);
        Use(Server);
        using var scope = new TransactionScope();
        var refusal = Fails(MessageQueueErrorCode.TransactionEnlist, () => Ambient.Join(ledger.Name, connection));
        Assert.Contains("WithinAsync", refusal.Message);
    }

    [Test]
    public static void AScopeWithAPromotableDriverCommitsAllOrNothing()
    {
        var (orders, shipments, ledger) = (NewQueue("a"), NewQueue(), Visible);
        using (new TransactionScope())
        {
            Book();
        }
        using (new TransactionScope())
        {
            Book();
            using var first = Connect(ledger);
            Assert.Throws<PlatformNotSupportedException>(() => Connect(ledger));
        }
        Assert.Equal(("a", "", 0), (orders.Texts(), shipments.Texts(), ledger.Bodies().Length));
        using (var scope = new TransactionScope())
        {
            Book();
            scope.Complete();
        }
        Assert.Equal(("", "a", 1), (orders.Texts(), shipments.Texts(), ledger.Bodies().Length));

        void Book()
        {
            shipments.Send(orders.Receive(Automatic).Body!, Automatic);
            using (var closed = new EnlistingConnection(ledger) { IsLikeSqlClient = true })
            {
                Ambient.Enlist(ledger.Name, closed);
            }
            using var connection = Connect(ledger);
            connection.Execute(Insert);
        }
    }

    [Test]
    public static void AScopeWhoseSessionIsLostReturnsItsMessageAndAHiddenRollbackDeadLetters()
    {
        bool[] both = [false, true];
        foreach (var (isLost, staysOpen) in from isLost in both from staysOpen in both select (isLost, staysOpen))
        {
            var (orders, ledger) = (NewQueue("a"), Visible);
            using var administrator = ledger.Open();
            var scope = new TransactionScope();
            orders.Receive(Automatic);
            using var connection = Connect(ledger);
            Ambient.Enlist(ledger.Name, connection);
            connection.Execute(isLost ? $"set application_name = doomed; {Insert}" : $"rollback; {Insert}");
            if (!staysOpen)
            {
                connection.Close();
            }
            administrator.Execute(
                "select pg_terminate_backend(pid, 10000) from pg_stat_activity where application_name = 'doomed'");
            scope.Complete();
            Assert.Throws<TransactionAbortedException>(scope.Dispose);
            Assert.Equal(isLost ? ("a", 0) : ("", 1), (orders.Texts(), ledger.Bodies().Length));
        }
    }

    [Test]
    public static void AScopeCannotRunClosingSql()
    {
        var (orders, hidden, ledger) = (NewQueue("a"), Hidden, WithClosing);
        using (new TransactionScope())
        {
            orders.Receive(Automatic);
            using var closed = new EnlistingConnection(hidden);
            var refusal = Fails(MessageQueueErrorCode.TransactionEnlist, () => Ambient.Enlist(hidden.Name, closed));
            Assert.Contains("WithinAsync", refusal.Message);
        }
        var error = Assert.Throws<Exception>(() =>
        {
            using var scope = new TransactionScope();
            orders.Receive(Automatic);
            using var connection = Connect(ledger);
            Ambient.Enlist(ledger.Name, connection);
            connection.Execute(Insert);
            scope.Complete();
        });
        Assert.Contains("WithinAsync", error.GetBaseException().Message);
        Assert.Equal(("a", 0, 0), (orders.Texts(), orders.Stored().Abandoned, ledger.Bodies().Length));
    }

    [Test]
    public static async Task TheErrorsOfAnUnknownDriverAreClassedByWhatAllDriversHave()
    {
        (DbException Error, (int Attempts, int Abandoned) Counts)[] cases =
        [
            (new DriverException("23000"), (1, 0)),
            (new DriverException("08S01"), (0, 0)),
            (new DriverException("40001"), (0, 0)),
            (new DriverException("HYT00"), (0, 0)),
            (new DriverException(null, isTransient: true), (0, 0)),
            (new DriverException(null, cause: new Win32Exception(258)), (0, 0)),
            (new DriverException(null), (0, 1)),
        ];
        var ledger = Visible;
        using var connection = ledger.Open();
        foreach (var (error, counts) in cases)
        {
            var orders = Server.NewQueue("a");
            connection.Execute("begin");
            await Assert.ThrowsAsync<DbException>(() => Server.Client.RunAsync(async tx =>
            {
                await tx.ReceiveAsync(orders);
                await tx.WithinAsync(ledger.Name, Executor(connection), () =>
                {
                    connection.Execute("rollback");
                    throw error;
                });
            }));
            var order = (await Server.MessagesAsync(orders))[0];
            Assert.Equal((error.SqlState, counts), (error.SqlState, (order.Attempts, order.Abandoned)));
        }
    }

    private static TestDatabase Emptied(int index)
    {
        using var connection = Registered.Value[index].Open();
        connection.Execute("delete from booking");
        return Registered.Value[index];
    }

    private static EnlistingConnection Connect(TestDatabase ledger)
    {
        var connection = new EnlistingConnection(ledger) { IsLikeSqlClient = true };
        connection.Open();
        return connection;
    }

    private static Func<string, Task> Executor(DbConnection connection) => sql =>
    {
        connection.Execute(sql);
        return Task.CompletedTask;
    };

    private sealed class DriverException(string? state, bool isTransient = false, Exception? cause = null)
        : DbException("the statement has failed", cause)
    {
        public override string? SqlState => state;

        public override bool IsTransient => isTransient;
    }
}
