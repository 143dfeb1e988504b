using System.Data.Common;
using System.Transactions;
using Handfast.Tests;
using static Handfast.Messaging.Tests.Msmq;

namespace Handfast.Messaging.Tests;

/// <summary>Scopes in which connections open and close, and their driver commits.</summary>
internal static class EnlistTests
{
    [Test]
    public static void ConnectionsOpenAndCloseInAScopeThatCommitsAllOrNothing()
    {
        foreach (var ledger in Databases())
        {
            var (orders, shipments) = (NewQueue("a"), NewQueue());
            foreach (var completes in (bool[])[false, true])
            {
                Assert.Equal(("a", "", ""), (orders.Texts(), shipments.Texts(), Rows(ledger)));
                Assert.Equal((0, 0), (orders.Stored().Attempts, orders.Stored().Abandoned));
                using var scope = new TransactionScope();
                shipments.Send(orders.Receive(Automatic).Body!, Automatic);
                foreach (var row in (string[])["first", "second"])
                {
                    Enlist(ledger);
                    Execute(ledger, $"insert into booking values ('{row}')");
                }
                if (completes)
                {
                    scope.Complete();
                }
            }
            Assert.Equal(("", "a", "first second"), (orders.Texts(), shipments.Texts(), Rows(ledger)));
        }
    }

    [Test]
    public static void ATimeoutRollsBackTheDriversTransactionAndCounts()
    {
        var (orders, ledger) = (NewQueue("a"), TestDatabase.Sqlite());
        using (new TransactionScope())
        {
            orders.Receive(Automatic);
            Enlist(ledger);
            Execute(ledger, "insert into booking values ('never')");
            TimeOut();
        }
        Assert.Equal(("a", 1, ""), (orders.Texts(), orders.Stored().Abandoned, Rows(ledger)));
    }

    [Test]
    public static void RowsAfterATimeoutAreRefusedOrTheirMessageIsDeadLettered()
    {
        // The open connection need not be the one that was enlisted.
        foreach (var (timeOut, isOther) in ((Action, bool)[])[(TimeOut, false), (TimeOut, true), (TimeOutInner, true)])
        {
            foreach (var ledger in Databases())
            {
                var (orders, isEnded) = (NewQueue("a"), !(ledger.IsSqlite && isOther));
                using (new TransactionScope())
                {
                    orders.Receive(Automatic);
                    using var enlisted = new EnlistingConnection(ledger);
                    Ambient.Enlist(ledger.Name, enlisted);
                    using var open = isOther ? new EnlistingConnection(ledger) : enlisted;
                    open.Open();
                    open.Execute("insert into booking values ('early')");
                    timeOut();
                    if (isEnded)
                    {
                        Assert.Throws<Exception>(() => open.Execute("insert into booking values ('late')"));
                    }
                    else
                    {
                        open.Execute("insert into booking values ('late')");
                    }
                }
                var client = HandfastSettings.Client;
                Eventually(() => Wait(client.GetQueueAsync(orders.Name())) is { Locked: 0, InDoubt: 0 });
                Assert.Equal(isEnded ? ("a", "") : ("", "late"), (orders.Texts(), Rows(ledger)));
            }
        }
    }

    [Test]
    public static void AFailedInnerScopeReturnsTheMessageAndEndsTheSession()
    {
        foreach (var ledger in Databases())
        {
            var orders = NewQueue("a");
            using (new TransactionScope())
            {
                orders.Receive(Automatic);
                // The driver of SQLite enlists by itself.
                using var connection = ledger.IsSqlite ? Drivers.Create(ledger.Url) : new EnlistingConnection(ledger);
                connection.Open();
                Ambient.Enlist(ledger.Name, connection);
                connection.Execute("insert into booking values ('early')");
                new TransactionScope().Dispose();
                Assert.Throws<Exception>(() => connection.Execute("insert into booking values ('late')"));
            }
            Assert.Equal(("a", ""), (orders.Texts(), Rows(ledger)));
        }
    }

    [Test]
    public static void AScopeNeedsAtMostThreeRoundTrips()
    {
        foreach (var ledger in Databases().Where(each => !each.IsSqlite))
        {
            using var connection = new EnlistingConnection(ledger);
            using (var scope = new TransactionScope())
            {
                NewQueue("a").Receive(Automatic);
                connection.Open();
                Ambient.Enlist(ledger.Name, connection);
                scope.Complete();
            }
            Assert.True(connection.Commands <= 3, $"{connection.Commands} commands");
        }
    }

    [Test]
    public static void ARollbackByAnotherThreadDuringThePrepareReturnsTheMessage()
    {
        foreach (var cause in (Exception[])[new TimeoutException(), new OperationCanceledException()])
        {
            var (orders, ledger, scope) = (NewQueue("a"), TestDatabase.Sqlite(), new TransactionScope());
            orders.Receive(Automatic);
            using var connection = new EnlistingConnection(ledger);
            connection.Open();
            Ambient.Enlist(ledger.Name, connection);
            connection.Execute("insert into booking values ('never')");
            using var transaction = Transaction.Current!.Clone();
            scope.Complete();
            TestServer.Shared.Signal("STOP");
            var timer = Task.Delay(100).ContinueWith(_ => transaction.Rollback(cause), TaskScheduler.Default);
            var resumed = Task.Delay(300).ContinueWith(_ => TestServer.Shared.Signal("CONT"), TaskScheduler.Default);
            Assert.Throws<TransactionAbortedException>(scope.Dispose);
            Task.WaitAll(timer, resumed);
            Assert.Equal(("a", ""), (orders.Texts(), Rows(ledger)));
        }
    }

    [Test]
    public static void ADriverThatThrowsAtTheEndNeitherHoldsNorReordersTheMessage()
    {
        var (orders, ledger) = (NewQueue("a", "b"), TestDatabase.Sqlite());
        foreach (var completes in (bool[])[false, true, false])
        {
            // An asynchronous loop may run each scope on another thread.
            Assert.Equal("a", Wait(OnThread(() =>
            {
                var scope = new TransactionScope();
                var body = orders.Receive(Automatic).Body;
                using var lost = new EnlistingConnection(ledger) { IsLikeMySqlConnector = true, IsLostAtEnd = true };
                Ambient.Enlist(ledger.Name, lost);
                if (completes)
                {
                    scope.Complete();
                }
                Assert.Throws<IOException>(scope.Dispose);
                return body;
            })));
        }
        // The message also returns if no further read follows.
        Eventually(() => Wait(HandfastSettings.Client.GetQueueAsync(orders.Name())) is { Locked: 0, InDoubt: 0 });
        Assert.Equal("a b", orders.Texts());
    }

    [Test]
    public static void AHiddenRollbackDeadLettersWhileTheSessionIsInUse()
    {
        foreach (var isByReader in (bool[])[false, true])
        {
            var (orders, ledger, scope) = (NewQueue("a"), TestDatabase.Sqlite(), new TransactionScope());
            orders.Receive(Automatic);
            using var enlisted = new EnlistingConnection(ledger) { IsLikeMySqlConnector = true };
            using var other = new EnlistingConnection(ledger) { IsLikeMySqlConnector = true };
            Ambient.Enlist(ledger.Name, enlisted);
            var open = isByReader ? enlisted : other;
            open.Open();
            open.Execute("rollback");
            open.Execute("insert into booking values ('once')");
            using var query = open.CreateCommand();
            query.CommandText = "select 1";
            using var reader = isByReader ? query.ExecuteReader() : null;
            scope.Complete();
            Assert.Throws<TransactionAbortedException>(scope.Dispose);
            Assert.Equal(("", "once"), (orders.Texts(), Rows(ledger)));
        }
    }

    [Test]
    public static void ThePrepareWaitsForADependentTransactionThatBlocksTheCommit()
    {
        var (orders, shipments, ledger) = (NewQueue("a"), NewQueue(), TestDatabase.Sqlite());
        using var transaction = new CommittableTransaction();
        using var dependent = transaction.DependentClone(DependentCloneOption.BlockCommitUntilComplete);
        using (var scope = new TransactionScope(transaction))
        {
            orders.Receive(Automatic);
            Enlist(ledger);
            scope.Complete();
        }
        var commit = transaction.BeginCommit(null, null);
        using (var scope = new TransactionScope(dependent))
        {
            Execute(ledger, "insert into booking values ('late')");
            shipments.Send("late", Automatic);
            scope.Complete();
        }
        dependent.Complete();
        transaction.EndCommit(commit);
        Assert.Equal(("", "late", "late"), (orders.Texts(), shipments.Texts(), Rows(ledger)));
    }

    [Test]
    public static void TwoSessionsAtOnceRollBackWholeAndCount()
    {
        foreach (var enlisted in TestDatabase.Postgres is null ? [] : (int[])[0, 1])
        {
            var (orders, ledger, scope) = (NewQueue("a"), TestDatabase.Postgres!, new TransactionScope());
            orders.Receive(Automatic);
            List<DbConnection> both = [new EnlistingConnection(ledger), new EnlistingConnection(ledger)];
            both.ForEach(each => each.Open());
            Ambient.Enlist(ledger.Name, both[enlisted]);
            both.ForEach(each => each.Execute("insert into booking values ('never')"));
            both.ForEach(each => each.Dispose());
            scope.Complete();
            var warnings = Traced(() => Assert.Throws<TransactionAbortedException>(scope.Dispose));
            Assert.Equal(enlisted == 0, warnings.Contains("a second connection or another enlistment"));
            Assert.Equal(("a", 1, ""), (orders.Texts(), orders.Stored().Abandoned, Rows(ledger)));
            using var plain = ledger.Open();
            Assert.Equal("0", new Sql(plain).Value("select count(*) from pg_prepared_xacts"));
        }
    }

    [Test]
    public static void AHiddenRollbackDeadLettersAndASwallowedErrorDoesNot()
    {
        foreach (var isHidden in TestDatabase.Postgres is null ? [] : (bool[])[true, false])
        {
            var (orders, ledger, scope) = (NewQueue("a"), TestDatabase.Postgres!, new TransactionScope());
            orders.Receive(Automatic);
            Enlist(ledger);
            if (isHidden)
            {
                Execute(ledger, "rollback");
            }
            else
            {
                Assert.Throws<DbException>(() => Execute(ledger, "select 1 / 0"));
            }
            scope.Complete();
            Assert.Throws<TransactionAbortedException>(scope.Dispose);
            Assert.Equal(isHidden ? "" : "a", orders.Texts());
        }
    }

    [Test]
    public static void PostgresRefusesTheProgramsOwnCommit()
    {
        if (TestDatabase.Postgres is not { } ledger)
        {
            return;
        }
        using var scope = new TransactionScope();
        Enlist(ledger);
        Execute(ledger, "insert into booking values ('never')");
        Assert.Throws<DbException>(() => Execute(ledger, "commit"));
        Assert.Equal("", Rows(ledger));
    }

    [Test]
    public static void AConnectionThatHasNotEnlistedIsRefused()
    {
        foreach (var ledger in Databases())
        {
            var orders = NewQueue("a");
            using var connection = ledger.Open();
            var scope = new TransactionScope();
            orders.Receive(Automatic);
            var error = Fails(MessageQueueErrorCode.TransactionEnlist, () => Ambient.Enlist(ledger.Name, connection));
            Assert.Contains("open the connection inside the scope", error.Message);
            scope.Complete();
            Assert.Throws<TransactionAbortedException>(scope.Dispose);
            Assert.Equal("a", orders.Texts());
        }
    }

    /// <summary>SQLite, and PostgreSQL and MariaDB if the environment names them.</summary>
    private static IEnumerable<TestDatabase> Databases()
    {
        TestDatabase?[] all = [TestDatabase.Sqlite(), TestDatabase.Postgres, TestDatabase.Mariadb];
        foreach (var each in all.OfType<TestDatabase>())
        {
            yield return each;
            Execute(each, "delete from booking");
        }
    }

    private static void TimeOut()
    {
        var transaction = Transaction.Current!;
        var timer = new Thread(() => transaction.Rollback(new TimeoutException()));
        timer.Start();
        timer.Join();
    }

    private static void TimeOutInner()
    {
        var completed = new TaskCompletionSource<bool>();
        Transaction.Current!.TransactionCompleted += (_, _) => completed.SetResult(true);
        using var inner = new TransactionScope(TransactionScopeOption.Required, Short);
        Wait(completed.Task);
    }

    private static void Enlist(TestDatabase ledger)
    {
        using var connection = new EnlistingConnection(ledger);
        Ambient.Enlist(ledger.Name, connection);
    }

    private static void Execute(TestDatabase ledger, string sql)
    {
        using var connection = new EnlistingConnection(ledger);
        connection.Open();
        connection.Execute(sql);
    }
}
