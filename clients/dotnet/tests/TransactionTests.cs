using System.Runtime.CompilerServices;
using System.Transactions;

namespace Handfast.Tests;

/// <summary>The parts of transactions that are specific to .NET, and so are not in the conformance suite.</summary>
internal static class TransactionTests
{
    private static TestServer Server => TestServer.Shared;

    private static HandfastClient Client => Server.Client;

    [Test]
    public static async Task NeitherDisposalNorALaterErrorUndoesWhatAFrameworkHasCommitted()
    {
        var (queue, database) = (Server.NewQueue("one", "two"), TestDatabase.Sqlite());
        await using var connection = database.Open();
        await using (var disposed = Client.Begin())
        {
            Assert.Equal("one", await BookAsync(disposed));
        }
        var error = await Assert.ThrowsAsync<InvalidOperationException>(() => Client.RunAsync(async tx =>
        {
            await BookAsync(tx);
            throw new FormatException();
        }));
        Assert.True(error.InnerException is FormatException);
        Assert.Equal(["one", "two"], database.Bodies());
        Assert.Equal([], await Server.TextsAsync(queue));

        async Task<string> BookAsync(HandfastTransaction tx)
        {
            var order = (await tx.ReceiveAsync(queue))!.Text;
            await using var work = await connection.BeginTransactionAsync();
            var result = await tx.WithinAsync(database.Name, sql => Task.Run(() => work.Execute(sql)), () =>
            {
                work.Execute("insert into booking values (?)", order);
                return Task.FromResult(order);
            });
            await work.CommitAsync();
            return result;
        }
    }

    [Test]
    public static async Task AfterAReceiveTheClientsWithinNeedsAJoinOrASuppressedScope()
    {
        var (queue, database) = (Server.NewQueue("order"), TestDatabase.Sqlite());
        await using var connection = database.Open();
        await using var tx = Client.Begin();
        await tx.ReceiveAsync(queue);
        await Assert.ThrowsAsync<InvalidOperationException>(() => SendAsync("never"));
        using (new TransactionScope(TransactionScopeOption.Suppress, TransactionScopeAsyncFlowOption.Enabled))
        {
            connection.Execute("begin immediate");
            await SendAsync("suppressed");
            connection.Execute("commit");
        }
        connection.Execute("begin immediate");
        await tx.WithinAsync(database.Name, ExecuteAsync, () => SendAsync("joined"));
        connection.Execute("commit");
        await tx.CommitAsync();
        await Assert.EventuallyAsync(async () => await Server.TextsAsync(queue) is ["suppressed", "joined"]);

        Task SendAsync(string text) =>
            Client.WithinAsync(database.Name, ExecuteAsync, own => own.SendAsync(queue, text));

        Task ExecuteAsync(string sql) => Task.Run(() => connection.Execute(sql));
    }

    [Test]
    public static async Task ClosingSqlThatIsCancelledOrTimesOutReturnsTheMessage()
    {
        var (queue, database) = (Server.NewQueue("order"), TestDatabase.Sqlite());
        await using var connection = database.Open();
        (Exception, int)[] cases = [(new TaskCanceledException(), 0), (new TimeoutException(), 1)];
        foreach (var (cut, abandoned) in cases)
        {
            var errors = new Queue<Exception>();
            var error = await Assert.ThrowsAsync<RolledBackException>(() => Client.RunAsync(async tx =>
            {
                await tx.ReceiveAsync(queue);
                await using var work = await connection.BeginTransactionAsync();
                await tx.WithinAsync(
                    database.Name,
                    sql => errors.TryDequeue(out var due) ? Task.FromException(due) : Task.Run(() => work.Execute(sql)),
                    () => Task.Run(() => errors.Enqueue(cut)));
            }));
            Assert.True(error.InnerException == cut);
            Assert.Equal([(0, abandoned)], await CountsAsync(queue));
        }
    }

    [Test]
    public static async Task DisposalCountsAsAbandonedAndACancelledCommitDoesNot()
    {
        var queue = Server.NewQueue("order");
        await using (var cancelled = await Client.BeginAsync())
        {
            await cancelled.ReceiveAsync(queue);
            await Assert.ThrowsAsync<OperationCanceledException>(() => cancelled.CommitAsync(new(canceled: true)));
        }
        Assert.Equal([(0, 0)], await CountsAsync(queue));
        await using (var disposed = Client.Begin())
        {
            await disposed.ReceiveAsync(queue);
        }
        Assert.Equal([(0, 1)], await CountsAsync(queue));
    }

    [Test]
    public static async Task ACancelledReceiveNamesItsTokenAndLeavesTheTransactionUsable()
    {
        var queue = Server.NewQueue();
        using var stop = new CancellationTokenSource();
        await using var tx = Client.Begin(TimeSpan.FromMinutes(10));
        await tx.SendAsync(queue, "kept");
        var waiting = tx.ReceiveAsync(queue, Timeout.InfiniteTimeSpan, stop.Token);
        await Assert.EventuallyAsync(async () => (await Client.GetQueueAsync(queue)).WaitingReceives == 1);
        await stop.CancelAsync();
        var error = await Assert.ThrowsAsync<OperationCanceledException>(() => waiting);
        Assert.True(error.CancellationToken == stop.Token && waiting.IsCanceled);
        await tx.CommitAsync();
        Assert.Equal(["kept"], await Server.TextsAsync(queue));
    }

    [Test]
    public static async Task ADeferredConstraintOfSqliteCountsAnAttempt()
    {
        var (queue, database) = (Server.NewQueue("order"), TestDatabase.Sqlite());
        await using var connection = database.Open();
        connection.Execute("pragma foreign_keys = on; "
            + "create table item (id integer primary key, parent references item deferrable initially deferred)");
        await using var tx = Client.Begin();
        await tx.ReceiveAsync(queue);
        (await tx.JoinAsync(database.Name, connection)).Execute("insert into item values (1, 2)");
        Assert.Contains("FOREIGN KEY", (await Assert.ThrowsAsync<RolledBackException>(() => tx.CommitAsync())).Message);
        Assert.Equal([(1, 0)], await CountsAsync(queue));
    }

    [Test]
    public static async Task AConnectionInsideItsDriversTransactionIsRefusedAndLeftAlone()
    {
        var database = TestDatabase.Sqlite();
        await using var connection = database.Open();
        await using var own = await connection.BeginTransactionAsync();
        own.Execute("insert into booking values ('own')");
        await using var tx = Client.Begin();
        var error = await Assert.ThrowsAsync<JoinException>(() => tx.JoinAsync(database.Name, connection));
        Assert.Contains("inside a transaction", error.Message);
        await own.CommitAsync();
        Assert.Equal(["own"], database.Bodies());
    }

    [Test]
    public static async Task TheFinalizerReturnsTheMessageOfAForgottenTransaction()
    {
        var queue = Server.NewQueue("order");
        ReceiveAndForget(queue);
        await Assert.EventuallyAsync(async () =>
        {
            GC.Collect();
            return (await Client.GetQueueAsync(queue)).Locked == 0;
        });
        Assert.Equal([(0, 1)], await CountsAsync(queue));
    }

    [Test]
    public static async Task DisposingOfAClientEndsItsCallsAndTemporaryQueuesButNoTransaction()
    {
        var queue = Server.NewQueue();
        var client = await HandfastClient.ConnectAsync(Server.Url);
        var temporary = await client.CreateTemporaryQueueAsync();
        await using var tx = client.Begin(TimeSpan.FromMinutes(10));
        await tx.SendAsync(queue, "kept");
        Task[] waiting =
        [
            client.PeekAsync(queue, new() { Wait = Timeout.InfiniteTimeSpan }),
            tx.ReceiveAsync(queue, Timeout.InfiniteTimeSpan),
            client.ReceiveAsync(queue, Timeout.InfiniteTimeSpan),
        ];
        await Assert.EventuallyAsync(async () => (await Client.GetQueueAsync(queue)).WaitingReceives == 2);
        await client.DisposeAsync();
        foreach (var read in waiting)
        {
            await Assert.ThrowsAsync<ObjectDisposedException>(() => read.WaitAsync(Assert.Patience));
        }
        await Assert.ThrowsAsync<ObjectDisposedException>(() => client.SendAsync(queue, "never"));
        await tx.CommitAsync();
        Assert.Equal(["kept"], await Server.TextsAsync(queue));
        await Assert.EventuallyAsync(
            async () => (await Client.GetQueuesAsync()).All(each => each.Name != temporary.Name));
    }

    [Test]
    public static async Task APeekWithoutBodiesTellsTheirLengths()
    {
        var queue = Server.NewQueue("small", new string('x', 300_000));
        var messages = await Client.PeekAsync(queue, new() { WithoutBodies = true });
        Assert.Equal([(0, 5), (0, 300_000)], messages.Select(each => (each.Body.Length, each.BodyLength)));
        Assert.Equal(2, await Client.PurgeQueueAsync(queue));
    }

    [MethodImpl(MethodImplOptions.NoInlining)]
    private static void ReceiveAndForget(string queue) =>
        Assert.Equal("order", Blocking.Run(() => Client.Begin(TimeSpan.FromHours(1)).ReceiveAsync(queue))?.Text);

    private static async Task<IEnumerable<(int, int)>> CountsAsync(string queue) =>
        (await Server.MessagesAsync(queue)).Select(each => (each.Attempts, each.Abandoned));
}
