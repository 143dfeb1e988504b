using System.Data.Common;
using System.Text.RegularExpressions;

namespace Handfast.Tests;

/// <summary>A program that rolls its database transaction back while <c>WithinAsync</c> is still running.</summary>
internal static class WithinDatabaseTests
{
    private const string Insert = "insert into booking values ('order')";

    private static TestServer Server => TestServer.Shared;

    private static IEnumerable<TestDatabase> Databases =>
        new[] { TestDatabase.Sqlite(), TestDatabase.Postgres, TestDatabase.Mariadb }.OfType<TestDatabase>();

    [Test]
    public static async Task AClientsCallThatARollbackOvertakesSendsNothingAndLaterOnesWork()
    {
        string[][] rollbacks = [["rollback to savepoint s"], ["rollback", "begin"]];
        bool[] both = [false, true];
        var cases = from database in Databases
                    from rollback in rollbacks
                    from isConnected in both
                    select (database, rollback, isConnected);
        foreach (var (database, rollback, isConnected) in cases)
        {
            var queue = Server.NewQueue();
            using var client = isConnected ? await HandfastClient.ConnectAsync(Server.Url) : new(Server.Url);
            using var db = new Framework(database);
            var rolledBack = new TaskCompletionSource();
            Task overtaken;
            lock (db)
            {
                db.Run("begin", "savepoint s");
                overtaken = Send("rolled back", rolledBack.Task);
                db.Run([.. rollback, Insert]);
            }
            rolledBack.SetResult();
            var refused = Assert.ThrowsAsync<RolledBackException>(() => overtaken);
            // At MariaDB, calls on one connection may overlap only once the client has the server's anchors.
            await (isConnected || database != TestDatabase.Mariadb ? Task.CompletedTask : refused);
            await Send("3", Send("2", Send("1", refused)));
            db.Run("commit");
            await Assert.EventuallyAsync(async () => (await Server.TextsAsync(queue)).Contains("3"));
            Assert.Equal(["1", "2", "3"], await Server.TextsAsync(queue));
            Assert.Equal(["order"], database.Bodies());

            Task Send(string text, Task earlier) => client.WithinAsync(database.Name, db.ExecuteAsync, async tx =>
            {
                await tx.SendAsync(queue, text);
                await earlier;
            });
        }
    }

    [Test(Nightly = "it needs MariaDB")]
    public static async Task AnOvertakenFirstCallSendsNothingInAnotherDefaultDatabase()
    {
        if (TestDatabase.Mariadb is not { } database)
        {
            return;
        }
        string[][] changes = [["use information_schema"], ["create database gone", "use gone", "drop database gone"]];
        foreach (var change in changes)
        {
            using var db = new Framework(database);
            db.Run(change);
            var queue = Server.NewQueue();
            using var client = new HandfastClient(Server.Url);
            Task overtaken;
            lock (db)
            {
                db.Run("begin");
                overtaken = Send("rolled back");
                db.Run("rollback", "begin");
            }
            await Task.WhenAny(overtaken);
            await Send("next");
            db.Run("commit");
            await Assert.EventuallyAsync(async () => (await Server.TextsAsync(queue)).Contains("next"));
            Assert.Equal(["next"], await Server.TextsAsync(queue));
            await Assert.ThrowsAsync<RolledBackException>(() => overtaken);

            Task Send(string text) =>
                client.WithinAsync(database.Name, db.ExecuteAsync, tx => tx.SendAsync(queue, text));
        }
    }

    [Test(Nightly = "it needs MariaDB")]
    public static async Task AFirstCallWorksWithADriverThatDropsTheFirstCommentsOfAStatement()
    {
        if (TestDatabase.Mariadb is not { } database)
        {
            return;
        }
        var queue = Server.NewQueue();
        using var client = new HandfastClient(Server.Url);
        using var db = new Framework(database);
        db.Run("begin");
        await client.WithinAsync(
            database.Name,
            sql => db.ExecuteAsync(Regex.Replace(sql, @"^(/\*.*?\*/ )*", "")),
            tx => tx.SendAsync(queue, "sent"));
        db.Run("commit");
        await Assert.EventuallyAsync(async () => (await Server.TextsAsync(queue)).Contains("sent"));
    }

    [Test]
    public static async Task AClientRemovesTheAnchorOfAFailedCall()
    {
        foreach (var database in Databases)
        {
            using var client = new HandfastClient(Server.Url);
            using var db = new Framework(database);
            db.Run("begin", Insert);
            // The first cancelled call has the default anchor, and the second has the server's.
            for (var round = 0; round < 2; round++)
            {
                var before = db.Statements;
                await Assert.ThrowsAsync<OperationCanceledException>(() =>
                    client.WithinAsync(database.Name, db.ExecuteAsync, _ => Task.CompletedTask, null, new(true)));
                Assert.True(db.Statements > before);
                await client.WithinAsync(database.Name, db.ExecuteAsync, _ => Task.CompletedTask);
            }
            db.Run("commit");
            Assert.Equal(["order"], database.Bodies());
        }
    }

    [Test]
    public static async Task AProgramThatGivesUpDuringThePrepareGetsItsMessageBack()
    {
        foreach (var database in Databases)
        {
            var queue = Server.NewQueue("order");
            using var db = new Framework(database);
            await using var tx = Server.Client.Begin();
            await tx.ReceiveAsync(queue);
            db.Run("begin");
            var (started, worked) = (new Signal(), new TaskCompletionSource());
            var within = tx.WithinAsync(database.Name, db.ExecuteAsync, () =>
            {
                db.Run(Insert);
                started.Set();
                return worked.Task;
            });
            await started.WaitAsync(Clock.Forever, default);
            Server.Signal("STOP");
            worked.SetResult();
            db.Run("rollback");
            var (ended, before) = (tx.RollbackAsync(), db.Statements);
            Server.Signal("CONT");
            await ended;
            await Assert.ThrowsAsync<Exception>(() => within);
            Assert.Equal(["order"], await Server.TextsAsync(queue));
            Assert.Equal(before, db.Statements);
        }
    }

    [Test(Nightly = "it needs PostgreSQL")]
    public static async Task ARollbackBetweenThePrepareAndTheClosingSqlReturnsTheMessage()
    {
        if (TestDatabase.Postgres is not { } database)
        {
            return;
        }
        var queue = Server.NewQueue("order");
        using var db = new Framework(database);
        string[] first = [];
        await Assert.ThrowsAsync<RolledBackException>(() => Server.Client.RunAsync(async tx =>
        {
            await tx.ReceiveAsync(queue);
            db.Run("begin");
            await tx.WithinAsync(
                database.Name,
                sql => Task.Run(() => db.Run([.. first, sql])),
                () => Task.FromResult(first = ["rollback"]));
        }));
        Assert.Equal(["order"], await Server.TextsAsync(queue));
    }

    [Test(Nightly = "it needs MariaDB")]
    public static async Task AClientsCallThatFindsTheEnclosingTransactionEndedDeadLetters()
    {
        if (TestDatabase.Mariadb is not { } database)
        {
            return;
        }
        var queue = Server.NewQueue("order");
        using Framework db = new(database), other = new(database);
        foreach (var hasEnded in new[] { false, true })
        {
            await Assert.ThrowsAsync<RolledBackException>(() => Server.Client.RunAsync(async tx =>
            {
                Assert.True(await tx.ReceiveAsync(queue, TimeSpan.FromSeconds(30)) is not null);
                db.Run("begin");
                try
                {
                    await tx.WithinAsync(database.Name, db.ExecuteAsync, () =>
                    {
                        // MariaDB rolls back the victim of a deadlock.
                        db.Run(hasEnded ? ["rollback", Insert] : [Insert]);
                        var used = hasEnded ? db : other;
                        return Server.Client.WithinAsync(database.Name, used.ExecuteAsync, _ => Task.CompletedTask);
                    });
                }
                finally
                {
                    db.Run("rollback");
                }
            }));
        }
        Assert.Equal(0L, (await Server.Client.GetQueueAsync(queue)).Messages);
        Assert.Equal(["order"], database.Bodies());
    }

    /// <summary>A connection to an empty table. Its threads take turns by locking it.</summary>
    private sealed class Framework : IDisposable
    {
        private readonly DbConnection connection;

        public Framework(TestDatabase database)
        {
            connection = database.Open();
            connection.Execute("delete from booking");
        }

        /// <summary>The number of statements that Handfast has run.</summary>
        public int Statements { get; private set; }

        public void Run(params string[] statements)
        {
            lock (this)
            {
                Array.ForEach(statements, sql => connection.Execute(sql));
            }
        }

        public Task ExecuteAsync(string sql)
        {
            Statements++;
            Run(sql);
            return Task.CompletedTask;
        }

        public void Dispose() => connection.Dispose();
    }
}
