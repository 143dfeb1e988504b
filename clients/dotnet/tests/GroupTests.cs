using System.Diagnostics;
using Handfast.Messaging;
using Handfast.Messaging.Tests;

namespace Handfast.Tests;

/// <summary>What the workers' table leaves out of <see cref="HandlerOptions.CommitEvery"/>.</summary>
/// <remarks>The first message always commits alone, and the next four are a group.</remarks>
internal static class GroupTests
{
    static GroupTests() => Group.TimeFactor = 1_000;

    public static HandlerOptions Grouped => new() { CommitEvery = 32 };

    private static TestServer Server => TestServer.Shared;

    [Test]
    private static async Task EachKindOfSendKeepsItsPlace()
    {
        using var shipments = Msmq.NewQueue();
        var (orders, name, transactions) = (Server.NewQueue("a", "b", "c"), shipments.Name(), new HashSet<string?>());
        await WorkerTests.QuietWorker().Handle(orders, async (tx, order, token) =>
        {
            transactions.Add(tx.Id);
            await tx.SendWithCommitAsync(name, Xml(4), token);
            shipments.Send($"{order.Text}1", MessageQueueTransactionType.Automatic);
            await tx.SendAsync(name, Xml(2), new() { Once = order.Id }, token);
            await tx.SendAsync(name, Xml(2), new() { Once = order.Id }, token);
            await tx.SendAsync(name, Xml(3), token);

            OutgoingMessage Xml(int number) => new($"<string>{order.Text}{number}</string>");
        }, Grouped).RunUntilEmptyAsync();
        Assert.Equal((2, "a1 a2 a3 a4 b1 b2 b3 b4 c1 c2 c3 c4"), (transactions.Count, shipments.Texts()));
    }

    [Test]
    private static async Task AFailureIsReportedOnce()
    {
        var (orders, reports) = (Server.NewQueue("a", "b", "bad", "c"), new List<Exception>());
        Server.Run("queue", "set", orders, "--max-failures", "1");
        var worker = new HandfastWorker(Server.Client)
        {
            Log = (level, _, error) => reports.AddRange(level == TraceLevel.Info ? [] : [error!]),
            Around = async (_, next) => reports.AddRange(
                await Tasks.FailureOfAsync(next) is { } error and not OperationCanceledException ? [error] : []),
        };
        await worker.Handle(
            orders, (_, order, _) => order.Text == "bad" ? throw new IOException() : Task.CompletedTask, Grouped)
            .RunUntilEmptyAsync();
        Assert.True(reports is [IOException ofHook, var logged] && ofHook == logged);
    }

    [Test]
    private static async Task AnErrorThatEndsTheAdaptersTransactionRejectsNothing()
    {
        var (database, orders) = (TestDatabase.Sqlite(), Server.NewQueue("a", "b", "c"));
        await WorkerTests.QuietWorker().Handle(orders, database.Within(), (_, order, db, _) => db.ExecuteAsync(
            "insert or rollback into booking values (?)", order is { Text: "c", Deliveries: 0 } ? "bad" : order.Text),
            Grouped).RunUntilEmptyAsync();
        Assert.Equal(["a", "b", "c"], database.Bodies());
    }

    [Test]
    private static async Task AtMariadbAFailingCallMayEndTheAdaptersTransaction()
    {
        if (TestDatabase.Mariadb is not { } database)
        {
            return;
        }
        var (orders, shipments) = (Server.NewQueue("a", "b", "c", "d"), Server.NewQueue());
        await WorkerTests.QuietWorker().Handle(orders, database.Within(), async (tx, order, db, token) =>
        {
            if (order.Text == "c")
            {
                await db.ExecuteAsync("rollback");
                throw new RejectException("a deadlock, without its cause");
            }
            await tx.SendAsync(shipments, order.Text, token);
        }, Grouped).RunUntilEmptyAsync();
        Assert.Equal(["a", "b", "d"], await Server.TextsAsync(shipments));
    }

    [Test]
    private static async Task TheCallsBeforeAHangingOneDoNotWaitForIt()
    {
        var (orders, shipments) = (Server.NewQueue("a", "b", "hangs", "c"), Server.NewQueue());
        var release = new TaskCompletionSource();
        await using var running = new RunningWorker(worker => worker.Handle(
            orders,
            (tx, order, token) => order.Text == "hangs" ? release.Task : tx.SendAsync(shipments, order.Text, token),
            new() { CommitEvery = 32, Timeout = TimeSpan.FromSeconds(2) }));
        await Assert.EventuallyAsync(async () => await Server.TextsAsync(shipments) is ["a", "b"]);
        release.SetResult();
        await Assert.EventuallyAsync(async () => await Server.TextsAsync(shipments) is ["a", "b", "c"]);
    }

    [Test]
    private static async Task PerCallCanNeitherSkipTheHandlerNorHideItsFailure()
    {
        var (orders, turns, calls) = (Server.NewQueue("a"), 0, new List<int>());
        var database = HandlerDatabase.None.PerCall<int>(
            (_, call) => ++turns == 1 ? Task.CompletedTask : Tasks.FailureOfAsync(() => call(turns)));
        await WorkerTests.QuietWorker().Handle(orders, database, (_, _, turn, _) =>
        {
            calls.Add(turn);
            throw new RejectException("no");
        }).RunUntilEmptyAsync();
        Assert.Equal([2], calls);
        Assert.True(await WorkerTests.DeadLettersAsync(orders) is [_]);
    }

    [Test]
    private static void AScopeThatCallsWouldShareIsRefused()
    {
        var database = HandlerDatabase.Within<IServiceProvider>("shop", _ => Task.CompletedTask);
        Assert.Contains("PerCall", Assert.Throws<ArgumentException>(() =>
            WorkerTests.QuietWorker().Handle("orders", database, (_, _, _, _) => Task.CompletedTask, Grouped)).Message);
    }
}
