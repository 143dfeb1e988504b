using System.Data.Common;

namespace Handfast.Tests;

/// <summary>Handlers with a joined connection or an adapter, on PostgreSQL if there is one, or else SQLite.</summary>
internal static class WorkerDatabaseTests
{
    private static TestServer Server => TestServer.Shared;

    private static TestDatabase Database => field ??= TestDatabase.Postgres ?? TestDatabase.Sqlite();

    private static HandlerDatabase<DbTransaction> Joined =>
        HandlerDatabase.Join(Database.Name, () => Drivers.Create(Database.Url));

    private static HandlerDatabase<DbTransaction> Adapted => Database.Within();

    [Test]
    private static async Task OnlyHandlersThatReturnLeaveRowsAndSends()
    {
        foreach (var database in new[] { Joined, Adapted })
        {
            var (orders, shipments) = (Server.NewQueue("a", "rejected", "later", "c"), Server.NewQueue());
            await using var running = new RunningWorker(worker => worker.HandleBatch(orders, 2, database, ShipAsync));
            await Assert.EventuallyAsync(async () =>
                (await Server.TextsAsync(shipments)).Length >= 3 && await WorkerTests.DeadLettersAsync(orders) is [_]);
            Assert.Equal(["a", "c", "later"], TakeRows(orders));
            Assert.Equal(["a", "c", "later"], (await Server.TextsAsync(shipments)).Order().ToArray());
            await running.LogsAsync("Warning", "is rejected: no article");
            await running.LogsAsync("Info", "retry after 0.01s");

            async Task ShipAsync(
                HandfastTransaction tx, IReadOnlyList<ReceivedMessage> batch, DbTransaction db, CancellationToken token)
            {
                foreach (var order in batch)
                {
                    await BookAsync(db, order);
                    await tx.SendAsync(shipments, order.Text, token);
                    switch (order)
                    {
                        case { Text: "rejected" }:
                            throw new RejectException("no article");
                        case { Text: "later", Deliveries: 0 }:
                            throw new RetryAfterException(TimeSpan.FromMilliseconds(10));
                    }
                }
            }
        }
    }

    [Test]
    private static async Task AWorkerThatReportsAheadKeepsTheOrderAcrossALostSession()
    {
        foreach (var (database, isAhead) in new[] { (Joined, true), (Adapted, TestDatabase.Postgres is not null) })
        {
            string[] bodies = ["a", "b", "c", "d", "e", "f"];
            var (orders, shipments, works) = (Server.NewQueue(bodies), Server.NewQueue(), new List<Work>());
            using var stop = new CancellationTokenSource(Assert.Patience);
            var worker = WorkerTests.QuietWorker();
            await worker.Handle(orders, database, async (tx, order, db, token) =>
            {
                works.Add(tx.Work);
                // Only the last message counts as a lone one, however slow the host is.
                worker.LoneAfterMs = works.Count < bodies.Length ? long.MaxValue : -1;
                await BookAsync(db, order);
                await tx.SendWithCommitAsync(shipments, new(order.Text), token);
                if (works.Count == 3)
                {
                    (await tx.Work.EnterAsync(token)).Dispose();
                }
                else if (works.Count > bodies.Length)
                {
                    stop.Cancel();
                }
            }).RunAsync(stop.Token);
            // The message of the lost session may return behind the others.
            var shipped = await Server.TextsAsync(shipments);
            Assert.Equal(["a", "b", "d", "e", "f"], shipped.Where(each => each != "c").ToArray());
            Assert.Equal(bodies, shipped.Order().ToArray());
            Assert.Equal(bodies, TakeRows(orders));
            Assert.Equal(
                [false, isAhead, false, false, isAhead, isAhead, false],
                works.Select(each => each.Report is not null).ToArray());
        }
    }

    [Test]
    private static async Task ARollbackThatAnAdapterHidesIsLoggedAndRetried()
    {
        var (orders, calls) = (Server.NewQueue("a", "b", "c"), 0);
        var database = HandlerDatabase.Within<DbTransaction>(Database.Name, async run =>
        {
            await using var connection = Database.Open();
            await using var work = await connection.BeginTransactionAsync();
            await run(work, sql => work.ExecuteAsync(sql));
            await (++calls == 2 ? work.RollbackAsync() : work.CommitAsync());
        });
        await using var running = new RunningWorker(worker =>
            worker.Handle(orders, database, (_, order, db, _) => BookAsync(db, order)).LoneAfterMs = long.MaxValue);
        await running.LogsAsync("Warning", TestDatabase.Postgres is null ? "rolled back" : "has not committed");
        await Assert.EventuallyAsync(async () =>
            await Server.Client.GetQueueAsync(orders) is { Messages: 0, Scheduled: 0 });
        Assert.Equal(["a", "b", "c"], TakeRows(orders));
    }

    [Test]
    private static async Task AConnectionIsKeptUntilAFailure()
    {
        var (orders, created) = (Server.NewQueue("a", "b", "rejected", "c"), 0);
        var database = HandlerDatabase.Join(
            Database.Name, () => ++created == 1 ? throw new IOException("down") : Database.Open());
        await WorkerTests.QuietWorker().Handle(orders, database, (_, order, db, _) =>
            order.Text == "rejected" ? throw new RejectException("no") : BookAsync(db, order)).RunUntilEmptyAsync();
        Assert.Equal(["a", "b", "c"], TakeRows(orders));
        Assert.Equal(3, created);
    }

    [Test]
    private static async Task AHandlerCannotOpenItsLostConnectionAgain()
    {
        var orders = Server.NewQueue("a");
        await WorkerTests.QuietWorker().Handle(orders, Joined, async (_, order, db, token) =>
        {
            if (order.Deliveries == 0 && !Database.IsSqlite && db.Connection is { } connection)
            {
                await Tasks.FailureOfAsync(() => db.ExecuteAsync("select pg_terminate_backend(pg_backend_pid())"));
                await connection.OpenAsync(token);
                connection.Execute("insert into booking values (?)", $"{orders} alone");
            }
            await BookAsync(db, order);
        }).RunUntilEmptyAsync();
        Assert.Equal(["a"], TakeRows(orders));
    }

    [Test]
    private static async Task TheClientsWithinNeedsTheHandlersConnection()
    {
        foreach (var database in Database.IsSqlite ? [] : new[] { Joined, Adapted })
        {
            var (orders, shipments) = (Server.NewQueue("a"), Server.NewQueue());
            await WorkerTests.QuietWorker().Handle(orders, database, async (_, order, db, _) =>
            {
                await using var connection = Database.Open();
                await using var other = await connection.BeginTransactionAsync(CancellationToken.None);
                await ShipAsync(order.Abandoned == 0 ? other : db, $"{order.Abandoned}");
            }).RunUntilEmptyAsync();
            await Assert.EventuallyAsync(async () => await Server.TextsAsync(shipments) is ["1"]);

            Task ShipAsync(DbTransaction db, string text) => Server.Client
                .WithinAsync(Database.Name, sql => db.ExecuteAsync(sql), tx => tx.SendAsync(shipments, text));
        }
    }

    [Test]
    private static async Task AFaultyAdapterNeitherConsumesNorBlamesTheMessage()
    {
        var (orders, calls) = (Server.NewQueue("a"), 0);
        var database = HandlerDatabase.Within<DbTransaction>(Database.Name, run => ++calls switch
        {
            1 => throw new IOException("wrong password"),
            2 => Task.CompletedTask,
            _ => Database.AdaptAsync(run),
        });
        await using var running = new RunningWorker(worker => worker.Handle(orders, database, (_, order, db, _) =>
            order is { Attempts: 0, Abandoned: 0 } ? BookAsync(db, order) : Task.CompletedTask));
        await running.LogsAsync($"receiving from {orders} again");
        await running.LogsAsync("has failed: wrong password");
        await running.LogsAsync("without awaiting its callback");
        Assert.Equal(["a"], TakeRows(orders));
    }

    [Test(Nightly = "it waits for the server to report an unknown outcome twice")]
    private static async Task NoMessageIsReceivedWhileAnOutcomeIsUnknown()
    {
        var (orders, calls) = (Server.NewQueue("a", "b"), 0);
        await using var connection = Database.Open();
        await using var outer = await connection.BeginTransactionAsync();
        var database = HandlerDatabase.Within<DbTransaction>(
            Database.Name, run => ++calls == 1 ? run(outer, sql => outer.ExecuteAsync(sql)) : Database.AdaptAsync(run));
        await using var running = new RunningWorker(worker =>
            worker.Handle(orders, database, (_, order, db, _) => BookAsync(db, order)));
        await running.LogsAsync($"Warning: {orders}: the outcome");
        Assert.Equal(1, calls);
        await outer.CommitAsync();
        await running.LogsAsync($"receiving from {orders} again");
        Assert.Equal(["a", "b"], TakeRows(orders));
    }

    /// <summary>The row names its queue, because other tests share the table.</summary>
    private static Task BookAsync(DbTransaction db, ReceivedMessage order) =>
        db.ExecuteAsync("insert into booking values (?)", $"{order.Queue} {order.Text}");

    private static string[] TakeRows(string queue)
    {
        var rows = Database.Bodies().Select(row => row.Split(' ')).Where(row => row[0] == queue).ToList();
        using var connection = Database.Open();
        connection.Execute("delete from booking where body like ?", $"{queue} %");
        return [.. rows.Select(row => row[1])];
    }
}
