using System.Data.Common;
using System.Transactions;
using Handfast.Messaging;
using static Handfast.Messaging.Tests.Msmq;

namespace Handfast.Tests;

/// <summary>Savepoints around the sends of scopes and handlers, and sends at a connection that is busy.</summary>
internal static class SendRowTests
{
    private const string Savepoint = "savepoint s";
    private const string Undo = "rollback to savepoint s";

    private static TestServer Server => TestServer.Shared;

    private static IEnumerable<TestDatabase> Databases =>
        new[] { TestDatabase.Sqlite(), TestDatabase.Postgres, TestDatabase.Mariadb }.OfType<TestDatabase>();

    [Test]
    public static void ASavepointUndoesASendInAScope()
    {
        foreach (var (ledger, joins) in from each in Databases from joins in (bool[])[true, false] select (each, joins))
        {
            var shipments = NewQueue();
            using var connection = joins ? ledger.Open() : new EnlistingConnection(ledger);
            using (var scope = new TransactionScope())
            {
                if (joins)
                {
                    Ship(shipments, Ambient.Join(ledger.Name, connection).Execute);
                }
                else
                {
                    // It is not the first connection of the scope.
                    Enlist(ledger);
                    connection.Open();
                    Ambient.Enlist(ledger.Name, connection);
                    Ship(shipments, connection.Execute);
                    connection.Close();
                }
                scope.Complete();
            }
            Assert.Equal("lamp desk", shipments.Texts());
        }
    }

    [Test]
    public static async Task ASavepointUndoesAnAutomaticSendOfAHandler()
    {
        var ledger = TestDatabase.Sqlite();
        HandlerDatabase<DbTransaction>[] modes = [HandlerDatabase.Join(ledger.Name, ledger.Open), ledger.Within()];
        foreach (var database in modes)
        {
            var (orders, shipments) = (NewQueue("a"), NewQueue());
            await new HandfastWorker(HandfastSettings.Client).Handle(orders.Name(), database, (_, _, db, _) =>
            {
                Ship(shipments, db.Execute);
                return Task.CompletedTask;
            }).RunUntilEmptyAsync();
            Assert.Equal("lamp desk", shipments.Texts());
        }
    }

    [Test]
    public static void AnEnlistedScopeKeepsTheSendsForWhichItHasNoFreeConnection()
    {
        var (shipments, ledger) = (NewQueue(), TestDatabase.Sqlite());
        using (var scope = new TransactionScope())
        {
            using var known = new EnlistingConnection(ledger) { IsLikeMySqlConnector = true };
            Ambient.Enlist(ledger.Name, known);
            known.Open();
            shipments.Send("first", Automatic);
            using (OpenReader(known))
            {
                shipments.Send("reading", Automatic);
            }
            known.Close();
            shipments.Send("closed", Automatic);
            using (var unknown = new EnlistingConnection(ledger) { IsLikeMySqlConnector = true })
            {
                unknown.Open();
                shipments.Send("unknown", Automatic);
            }
            known.Open();
            Ship(shipments, known.Execute);
            known.Close();
            scope.Complete();
        }
        Assert.Equal("first reading closed unknown lamp desk", shipments.Texts());
    }

    [Test]
    public static async Task ASendBesideAReaderFailsIfTheDriverRefusesItsRow()
    {
        var ledger = TestDatabase.Sqlite();
        foreach (var joins in (bool[])[true, false])
        {
            var (orders, shipments) = (Server.NewQueue("a"), Server.NewQueue());
            using var connection = new EnlistingConnection(ledger);
            connection.Open();
            await using var tx = Server.Client.Begin();
            await tx.ReceiveAsync(orders);
            if (joins)
            {
                await tx.JoinAsync(ledger.Name, connection);
                await SendAsync();
            }
            else
            {
                connection.Execute("begin immediate");
                await Assert.ThrowsAsync<RolledBackException>(
                    () => tx.WithinAsync(ledger.Name, sql => Task.Run(() => connection.Execute(sql)), SendAsync));
                connection.Execute("rollback");
            }
            await Assert.ThrowsAsync<RolledBackException>(() => tx.CommitAsync());
            Assert.Equal([], await Server.TextsAsync(shipments));
            Assert.Equal(1, (await Server.MessagesAsync(orders))[0].Abandoned);

            async Task SendAsync()
            {
                using var reader = OpenReader(connection);
                var error = await Assert.ThrowsAsync<InvalidOperationException>(() => tx.SendAsync(shipments, "lamp"));
                Assert.Contains("read the rows first", error.Message);
            }
        }
    }

    [Test]
    public static async Task ADriverThatAllowsItSendsBesideAReader()
    {
        foreach (var ledger in Databases)
        {
            var shipments = Server.NewQueue();
            using var connection = ledger.Open();
            await Server.Client.RunAsync(async tx =>
            {
                using var query = connection.CreateCommand();
                query.Transaction = await tx.JoinAsync(ledger.Name, connection);
                query.CommandText = "select 'lamp' union all select 'desk'";
                using var rows = query.ExecuteReader();
                while (rows.Read())
                {
                    await tx.SendAsync(shipments, rows.GetString(0));
                }
            });
            Assert.Equal(["lamp", "desk"], await Server.TextsAsync(shipments));
        }
    }

    [Test]
    public static async Task SendsThatAreNotAwaitedHaveTheirRowsWhereTheyWereCalled()
    {
        var (shipments, ledger) = (Server.NewQueue(), TestDatabase.Sqlite());
        using var connection = ledger.Open();
        await using var tx = Server.Client.Begin();
        var db = await tx.JoinAsync(ledger.Name, connection);
        List<Task> sends = [tx.SendAsync(shipments, "lamp"), tx.SendAsync(shipments, "chair")];
        db.Execute(Savepoint);
        sends.Add(tx.SendAsync(shipments, "sold out"));
        db.Execute(Undo);
        await Task.WhenAll([.. sends, tx.SendAsync(shipments, "desk"), tx.CommitAsync()]);
        Assert.Equal(["lamp", "chair", "desk"], await Server.TextsAsync(shipments));
    }

    [Test]
    public static async Task ConcurrentSendsTakeTurnsAtTheConnection()
    {
        var (shipments, ledger, running) = (Server.NewQueue(), TestDatabase.Sqlite(), 0);
        string[] texts = [.. Enumerable.Range(0, 20).Select(each => $"{each}")];
        using var connection = ledger.Open();
        connection.Execute("begin immediate");
        await Server.Client.WithinAsync(
            ledger.Name, ExecuteAsync, tx => Task.WhenAll(texts.Select(text => tx.SendAsync(shipments, text))));
        connection.Execute("commit");
        await Assert.EventuallyAsync(async () => (await Server.TextsAsync(shipments)).SequenceEqual(texts));

        async Task ExecuteAsync(string sql)
        {
            Assert.Equal(1, Interlocked.Increment(ref running));
            await Task.Delay(1);
            connection.Execute(sql);
            Interlocked.Decrement(ref running);
        }
    }

    [Test]
    public static async Task ASendAfterTheProgramsOwnRollbackDeadLetters()
    {
        var (orders, shipments, stock) = (Server.NewQueue("a"), Server.NewQueue(), TestDatabase.TwoPhase());
        using var connection = stock.Open();
        var error = await Assert.ThrowsAsync<RolledBackException>(() => Server.Client.RunAsync(async tx =>
        {
            await tx.ReceiveAsync(orders);
            var db = await tx.JoinAsync(stock.Name, connection);
            db.Execute("rollback");
            await tx.SendAsync(shipments, "lamp");
        }));
        Assert.Contains("dead-lettered", error.Message);
        Assert.Equal([], await Server.TextsAsync(orders));
        Assert.Equal([], await Server.TextsAsync(shipments));
    }

    private static void Ship(MessageQueue shipments, Action<string, object?[]> execute)
    {
        shipments.Send("lamp", Automatic);
        execute(Savepoint, []);
        shipments.Send("sold out", Automatic);
        execute(Undo, []);
        shipments.Send("desk", Automatic);
    }

    private static void Enlist(TestDatabase ledger)
    {
        using var connection = new EnlistingConnection(ledger);
        Ambient.Enlist(ledger.Name, connection);
    }

    private static DbDataReader OpenReader(DbConnection connection)
    {
        var query = connection.CreateCommand();
        query.CommandText = "select 1";
        return query.ExecuteReader();
    }
}
