using System.Data.Common;
using System.Transactions;
using Handfast.Tests;
using static Handfast.Messaging.MessageQueueErrorCode;
using static Handfast.Messaging.Tests.Msmq;

namespace Handfast.Messaging.Tests;

/// <summary><see cref="MessageQueueTransaction"/> and <see cref="TransactionScope"/>.</summary>
internal static class TransactionTests
{
    private const string Count = "select count(*) from booking";

    [Test]
    public static void ATransactionAbortsWithoutAnAttemptAndBeginsAgain()
    {
        var (orders, shipments) = (NewQueue("a"), NewQueue());
        using var transaction = new MessageQueueTransaction();
        Assert.Throws<InvalidOperationException>(transaction.Commit);
        transaction.Begin();
        Assert.Throws<InvalidOperationException>(transaction.Begin);
        shipments.Send(orders.Receive(transaction), transaction);
        Assert.Equal(("", ""), (orders.Texts(), shipments.Texts()));
        transaction.Abort();
        Assert.Equal(MessageQueueTransactionStatus.Aborted, transaction.Status);
        Assert.Equal((0, 0), (orders.Stored().Attempts, orders.Stored().Abandoned));
        Fails(TransactionSequence, () => shipments.Send("late", transaction));

        transaction.Begin();
        shipments.Send(orders.Receive(transaction), transaction);
        Fails(IOTimeout, () => orders.Receive(Short, transaction));
        transaction.Commit();
        Assert.Equal(MessageQueueTransactionStatus.Committed, transaction.Status);
        Assert.Equal(("", "a"), (orders.Texts(), shipments.Texts()));
    }

    [Test]
    public static void EachQueueSeesTheFirstAndTheLastMessageOfATransaction()
    {
        var (orders, audit) = (NewQueue(), NewQueue());
        var both = new MessageQueue($"FormatName:{orders.FormatName},{audit.FormatName}");
        var first = new Message("a");
        using var transaction = new MessageQueueTransaction();
        transaction.Begin();
        orders.Send(first, transaction);
        both.Send("b", transaction);
        orders.Send("c", transaction);
        transaction.Commit();
        Assert.Equal(("[a b c]", "[b]"), (orders.Transactions(), audit.Transactions()));
        Assert.True(orders.GetAllMessages().Append(audit.Receive()).All(each => each.TransactionId == first.Id));

        using (var scope = new TransactionScope())
        {
            var (a, b) = (orders.Receive(Automatic), orders.Receive(Automatic));
            audit.Send(b, Automatic);
            audit.Send(a, Automatic);
            scope.Complete();
        }
        audit.Send(orders.Peek());
        both.Send("d", MessageQueueTransactionType.Single);
        Assert.Equal(("c] [d]", "[b a] [c] [d]"), (orders.Transactions(), audit.Transactions()));
        var all = audit.GetAllMessages();
        Assert.Equal([all[0].Id, all[0].Id, all[2].Id, orders.GetAllMessages()[1].Id], all.Select(IdOf).ToArray());

        static string IdOf(Message message) => message.TransactionId;
    }

    [Test]
    public static void AFailedCommitCanBeAbortedAndDisposalAborts()
    {
        var orders = NewQueue("a");
        using (var transaction = new MessageQueueTransaction())
        {
            transaction.Begin();
            orders.Send("b", transaction);
            Fails(QueueNotFound, () => new MessageQueue("missing").Receive(transaction));
            Fails(TransactionSequence, transaction.Commit);
            transaction.Abort();
            transaction.Begin();
            orders.Receive(transaction);
        }
        Assert.Equal(("a", 0), (orders.Texts(), orders.Stored().Abandoned));
    }

    [Test]
    public static void ARefusedSendRollsBackOnlyIfADatabaseTakesPart()
    {
        var (orders, ledger) = (NewQueue("a"), TestDatabase.Sqlite());
        using var connection = ledger.Open();
        foreach (var joinsFirst in (bool[])[true, false])
        {
            var scope = new TransactionScope();
            Action[] steps = [() => Insert(Ambient.Join(ledger.Name, connection), "never"), ReceiveAndSend];
            steps[joinsFirst ? 0 : 1]();
            steps[joinsFirst ? 1 : 0]();
            scope.Complete();
            Assert.Throws<TransactionAbortedException>(scope.Dispose);
        }
        using (var scope = new TransactionScope())
        {
            ReceiveAndSend();
            orders.Send("b", Automatic);
            scope.Complete();
        }
        Assert.Equal(("b", ""), (orders.Texts(), Rows(ledger)));

        void ReceiveAndSend()
        {
            var order = orders.Receive(Long, Automatic);
            Fails(QueueNotFound, () => new MessageQueue("missing").Send(order, Automatic));
        }
    }

    [Test]
    public static void PollingAnEmptyQueueBeginsNoTransaction()
    {
        var orders = NewQueue();
        using var scope = new TransactionScope();
        Fails(IOTimeout, () => orders.Receive(Short, Automatic));
        Fails(IOTimeout, () => orders.ReceiveByCorrelationId("none", TimeSpan.Zero, Automatic));
        Assert.Equal(null, Ambient.TransactionId);
        orders.Send("a", Automatic);
        Assert.True(Ambient.TransactionId is not null);
    }

    [Test]
    public static void AScopeCommitsQueuesAndAJoinedDatabaseOrNothing()
    {
        var (orders, shipments, ledger) = (NewQueue("a"), NewQueue(), TestDatabase.Sqlite());
        using var connection = ledger.Open();
        foreach (var completes in (bool[])[false, true])
        {
            Assert.Equal(("a", "", ""), (orders.Texts(), shipments.Texts(), Rows(ledger)));
            using var scope = new TransactionScope();
            var order = orders.Receive(Automatic);
            var work = Ambient.Join(ledger.Name, connection);
            using (var inner = new TransactionScope())
            {
                Assert.True(Ambient.Join(ledger.Name, connection) == work);
                Insert(work, (string)order.Body!);
                inner.Complete();
            }
            shipments.Send("ship it", Automatic);
            if (completes)
            {
                scope.Complete();
            }
        }
        Assert.Equal(("", "ship it", "a"), (orders.Texts(), shipments.Texts(), Rows(ledger)));
    }

    [Test]
    public static void OnlyAutomaticJoinsAndOnlyTheCurrentScope()
    {
        var queue = NewQueue();
        queue.Send("no-scope", Automatic);
        using (new TransactionScope())
        {
            queue.Send("undone", Automatic);
            queue.Send("single", MessageQueueTransactionType.Single);
            queue.Send("none");
            using (new TransactionScope(TransactionScopeOption.Suppress))
            {
                queue.Send("suppressed", Automatic);
            }
            using var own = new TransactionScope(TransactionScopeOption.RequiresNew);
            queue.Send("new", Automatic);
            own.Complete();
        }
        Assert.Equal("no-scope single none suppressed new", queue.Texts());
    }

    [Test]
    public static void AScopeWithAnotherEnlistmentIsRolledBackAndNamesAmbientJoin()
    {
        var (orders, ledger) = (NewQueue("a"), TestDatabase.Sqlite());
        using var connection = ledger.Open();
        Action<Transaction, OtherResource>[] kinds =
        [
            (transaction, other) => transaction.EnlistVolatile(other, EnlistmentOptions.None),
            (transaction, other) => transaction.EnlistDurable(Guid.NewGuid(), other, EnlistmentOptions.None),
            (transaction, other) => transaction.EnlistPromotableSinglePhase(other),
        ];
        foreach (var (enlist, isFirst) in kinds.SelectMany(kind => new[] { (kind, true), (kind, false) }))
        {
            var (scope, other) = (new TransactionScope(), new OtherResource());
            if (isFirst)
            {
                enlist(Transaction.Current!, other);
            }
            orders.Receive(Long, Automatic);
            Insert(Ambient.Join(ledger.Name, connection), "a");
            if (!isFirst)
            {
                enlist(Transaction.Current!, other);
            }
            scope.Complete();
            Assert.Contains("Ambient.Join", Assert.Throws<TransactionAbortedException>(scope.Dispose).ToString());
            Assert.Equal(("a", "", "rolled back"), (orders.Texts(), Rows(ledger), other.Outcome));
        }
    }

    [Test]
    public static void AfterATimeoutTheDatabasesTransactionEndsWithTheScope()
    {
        var (orders, ledger) = (NewQueue("a"), TestDatabase.Sqlite());
        using var connection = ledger.Open();
        var (scope, work) = JoinedBeforeATimeout(orders, ledger, connection);
        Eventually(() => Ambient.TransactionId is null);
        Insert(work, "after the timeout");
        Fails(TransactionSequence, () => orders.Send("late", Automatic));
        scope.Complete();
        Assert.Throws<TransactionAbortedException>(scope.Dispose);
        connection.Execute("insert into booking values ('own')");
        Assert.Equal(("own", 1), (Rows(ledger), orders.Stored().Abandoned));

        using (var next = new TransactionScope())
        {
            Insert(Ambient.Join(ledger.Name, connection), (string)orders.Receive(Long, Automatic).Body!);
            next.Complete();
        }
        Assert.Equal(("", "a own"), (orders.Texts(), Rows(ledger)));
    }

    [Test]
    public static async Task RowsAfterAFailedInnerScopeRollBackWithTheOuterOne()
    {
        var (orders, ledger) = (NewQueue("a"), TestDatabase.Sqlite());
        using var connection = ledger.Open();
        using (new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            orders.Receive(Automatic);
            var work = Ambient.Join(ledger.Name, connection);
            new TransactionScope(TransactionScopeAsyncFlowOption.Enabled).Dispose();
            await Task.Yield();
            Insert(work, "never");
        }
        connection.Execute("insert into booking values ('own')");
        Assert.Equal(("a", "own"), (orders.Texts(), Rows(ledger)));
    }

    [Test]
    public static void ARollbackWhoseScopeIsUnknownClosesTheConnectionUntilItsNextJoin()
    {
        var (orders, ledger) = (NewQueue("a"), TestDatabase.Sqlite());
        using var connection = ledger.Open();
        using (var transaction = new CommittableTransaction())
        using (new TransactionScope(transaction))
        {
            orders.Receive(Automatic);
            Ambient.Join(ledger.Name, connection);
            transaction.Rollback();
            Assert.Throws<InvalidOperationException>(() => connection.Execute("insert into booking values ('never')"));
        }
        using (var next = new TransactionScope())
        {
            Insert(Ambient.Join(ledger.Name, connection), (string)orders.Receive(Automatic).Body!);
            next.Complete();
        }
        Assert.Equal(("", "a"), (orders.Texts(), Rows(ledger)));
    }

    [Test]
    public static void NoMessagePassesOneThatWaitsForItsRetry()
    {
        var orders = NewQueue("first");
        for (var failure = 0; failure < 2; failure++)
        {
            using var scope = new TransactionScope();
            orders.Receive(Long, Automatic);
            Transaction.Current!.Rollback(new FormatException());
        }
        orders.Send("second");
        Message[] read = [orders.Peek(Long), orders.Receive(Long), orders.Receive(Long)];
        Assert.Equal(["first", "first", "second"], read.Select(message => message.Body));
    }

    [Test]
    public static void ARollbackWithTheProgramsOwnTimeoutEndsTheDatabasesTransaction()
    {
        var (orders, ledger) = (NewQueue("a"), TestDatabase.Sqlite());
        using var connection = ledger.Open();
        using (new TransactionScope())
        {
            Insert(Ambient.Join(ledger.Name, connection), (string)orders.Receive(Automatic).Body!);
            Transaction.Current!.Rollback(new TimeoutException("the warehouse has not answered"));
        }
        connection.Execute("insert into booking values ('own')");
        Assert.Equal((1, "own"), (orders.Stored().Abandoned, Rows(ledger)));
    }

    [Test(Nightly = "it needs PostgreSQL and MariaDB")]
    public static void AJoinedDatabaseHasTheIsolationLevelOfTheScope()
    {
        Use(TestServer.Shared);
        TestDatabase?[] databases = [.. DatabasesThatUndoOneStatement().Skip(1), TestDatabase.Mariadb];
        foreach (var ledger in databases.OfType<TestDatabase>())
        {
            using DbConnection connection = ledger.Open(), other = ledger.Open();
            foreach (var level in (IsolationLevel[])[IsolationLevel.ReadCommitted, IsolationLevel.RepeatableRead])
            {
                var options = new TransactionOptions { IsolationLevel = level };
                using var scope = new TransactionScope(TransactionScopeOption.Required, options);
                using var count = connection.CreateCommand();
                (count.CommandText, count.Transaction) = (Count, Ambient.Join(ledger.Name, connection));
                var before = count.ExecuteScalar();
                other.Execute("insert into booking values ('other')");
                Assert.Equal(level == IsolationLevel.RepeatableRead, Equals(before, count.ExecuteScalar()));
                scope.Complete();
            }
            other.Execute("delete from booking");
        }
    }

    [Test]
    public static void ATimeoutEndsAWaitingReceive()
    {
        using var orders = new MessageQueue(NewQueue().Path, sharedModeDenyReceive: true);
        using (new TransactionScope(TransactionScopeOption.Required, Short))
        {
            Fails(TransactionSequence, () => orders.Receive(Long, Automatic));
        }
        orders.Send("a");
        Assert.Equal("a", orders.Receive(Long).Body);
    }

    [Test]
    public static async Task AScopeOutlastsAnAwaitOnlyWithAsyncFlow()
    {
        var (orders, ledger) = (NewQueue("a"), TestDatabase.Sqlite());
        using var connection = ledger.Open();
        using (new TransactionScope())
        {
            var error = Wait(OnThread(() => Assert.Throws<InvalidOperationException>(Join)));
            Assert.Contains("TransactionScopeAsyncFlowOption.Enabled", error.Message);
        }
        using (var scope = new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
        {
            await OnThread(() => orders.Receive(Automatic));
            await Task.Run(Join);
            scope.Complete();
        }
        Assert.Equal(("", "a"), (orders.Texts(), Rows(ledger)));

        void Join() => Insert(Ambient.Join(ledger.Name, connection), "a");
    }

    [Test]
    public static void AConnectionThatIsClosedInsideTheScopeDeadLettersTheMessage()
    {
        foreach (var reopens in (bool[])[false, true])
        {
            var (orders, ledger) = (NewQueue("a"), TestDatabase.Sqlite());
            using var connection = ledger.Open();
            var scope = new TransactionScope();
            var id = orders.Receive(Automatic).Id;
            orders.Send("never", Automatic);
            Insert(Ambient.Join(ledger.Name, connection), "a");
            connection.Close();
            if (reopens)
            {
                using var suppressed = new TransactionScope(TransactionScopeOption.Suppress);
                Assert.Throws<InvalidOperationException>(connection.Open);
            }
            scope.Complete();
            var error = Assert.Throws<TransactionAbortedException>(scope.Dispose).ToString();
            Assert.Contains("closed its connection", error);
            Assert.Contains("Ambient.Enlist", error);
            Assert.Equal(id, new MessageQueue(@".\Deadletter$").ReceiveById(id, Long).Id);
            Assert.Equal(("", ""), (orders.Texts(), Rows(ledger)));
        }
    }

    [Test]
    public static void AnErrorThatIsSwallowedStillCommitsAndOneThatEndsTheScopeBlamesNobody()
    {
        foreach (var ledger in DatabasesThatUndoOneStatement())
        {
            var orders = NewQueue("a");
            using var connection = ledger.Open();
            Assert.Throws<DbException>(() =>
            {
                using var scope = new TransactionScope();
                orders.Receive(Automatic);
                Insert(Ambient.Join(ledger.Name, connection), "bad");
            });
            Assert.Equal((0, 0), (orders.Stored().Attempts, orders.Stored().Abandoned));
            using (var scope = new TransactionScope())
            {
                var work = Ambient.Join(ledger.Name, connection);
                Insert(work, (string)orders.Receive(Automatic).Body!);
                Assert.Throws<DbException>(() => Insert(work, "bad"));
                scope.Complete();
            }
            Assert.Equal(("", "a"), (orders.Texts(), Rows(ledger)));
        }
    }

    [Test]
    public static void ARollbackWithTheDatabasesErrorCountsAnAttempt()
    {
        var (orders, ledger) = (NewQueue("bad"), TestDatabase.Sqlite());
        using var connection = ledger.Open();
        using (new TransactionScope())
        {
            var body = (string)orders.Receive(Automatic).Body!;
            var work = Ambient.Join(ledger.Name, connection);
            Transaction.Current!.Rollback(Assert.Throws<DbException>(() => Insert(work, body)));
        }
        Assert.Equal((1, 0), (orders.Stored().Attempts, orders.Stored().Abandoned));
    }

    [Test]
    public static void IfTheProgramCommitsPastItsDriverItsRowsStayAndItsMessageIsNotConsumed()
    {
        var (orders, ledger) = (NewQueue("a"), TestDatabase.Sqlite());
        using var connection = new EnlistingConnection(ledger);
        connection.Open();
        var scope = new TransactionScope();
        var id = orders.Receive(Automatic).Id;
        orders.Send("never", Automatic);
        var work = Ambient.Join(ledger.Name, connection);
        Insert(work, "a");
        work.Commit();
        scope.Complete();
        Assert.Throws<TransactionAbortedException>(scope.Dispose);
        Assert.Equal(id, new MessageQueue(@".\Deadletter$").ReceiveById(id, Long).Id);
        connection.Execute("insert into booking values ('own')");
        Assert.Equal(("", "a own"), (orders.Texts(), Rows(ledger)));
    }

    [Test]
    public static void CallsWaitNeitherForThePoolNorForAContextAndShareSessions()
    {
        var (path, ledger) = (NewQueue().Path, TestDatabase.Sqlite());
        HandfastSettings.Server = TestServer.Shared.Url;
        using var connection = ledger.Open();
        var release = new ManualResetEventSlim();
        ThreadPool.GetMaxThreads(out var workers, out var ports);
        Assert.True(ThreadPool.SetMaxThreads(Environment.ProcessorCount, ports));
        try
        {
            for (var index = 0; index < ThreadPool.ThreadCount + Environment.ProcessorCount; index++)
            {
                ThreadPool.QueueUserWorkItem(_ => release.Wait());
            }
            Assert.True(OnThread(Program).Wait(Long));
        }
        finally
        {
            release.Set();
            ThreadPool.SetMaxThreads(workers, ports);
        }
        Assert.Equal(("", "1 2"), (new MessageQueue(path).Texts(), Rows(ledger)));

        bool Program()
        {
            SynchronizationContext.SetSynchronizationContext(new BlockingTests.Stalled());
            var transaction = new MessageQueueTransaction();
            transaction.Begin();
            new MessageQueue(path).Send("1", transaction);
            new MessageQueue(path).Send("2", transaction);
            var committer = new Thread(transaction.Commit);
            committer.Start();
            committer.Join();
            using var scope = new TransactionScope();
            var queue = new MessageQueue(path) { Formatter = Strings() };
            var work = Ambient.Join(ledger.Name, connection);
            Insert(work, (string)queue.EndReceive(queue.BeginReceive()).Body!);
            Insert(work, (string)queue.Receive(Automatic).Body!);
            queue.Send(new string('x', 1 << 20));
            Assert.Equal(1 << 20, ((string)queue.Receive(Automatic).Body!).Length);
            Fails(IOTimeout, () => queue.Receive(Short, Automatic));
            scope.Complete();
            return true;
        }
    }

    private static void Insert(DbTransaction work, string body) =>
        work.Execute("insert into booking (body) values (?)", body);

    /// <summary>SQLite, and at night PostgreSQL through ODBC with its default settings.</summary>
    private static IEnumerable<TestDatabase> DatabasesThatUndoOneStatement()
    {
        yield return TestDatabase.Sqlite();
        if (TestDatabase.Postgres is { } ledger)
        {
            yield return ledger with { Url = ledger.Url + Drivers.UndoesStatements };
        }
    }

    /// <summary>A slow machine needs a longer timeout to get this far.</summary>
    private static (TransactionScope, DbTransaction) JoinedBeforeATimeout(
        MessageQueue orders, TestDatabase ledger, DbConnection connection)
    {
        for (var timeout = TimeSpan.FromMilliseconds(200); ; timeout *= 2)
        {
            var scope = new TransactionScope(TransactionScopeOption.Required, timeout);
            try
            {
                orders.Receive(Long, Automatic);
                return (scope, Ambient.Join(ledger.Name, connection));
            }
            catch (MessageQueueException) when (timeout < Long)
            {
                scope.Dispose();
            }
        }
    }

    /// <summary>Stands for a driver that enlists itself.</summary>
    private sealed class OtherResource : ISinglePhaseNotification, IPromotableSinglePhaseNotification
    {
        public string Outcome { get; private set; } = "enlisted";

        public void Initialize() => Outcome = "initialized";

        public byte[] Promote() => throw new NotSupportedException();

        public void Prepare(PreparingEnlistment preparingEnlistment) => preparingEnlistment.Prepared();

        public void SinglePhaseCommit(SinglePhaseEnlistment singlePhaseEnlistment) =>
            End("committed", singlePhaseEnlistment.Committed);

        public void Rollback(SinglePhaseEnlistment singlePhaseEnlistment) =>
            End("rolled back", singlePhaseEnlistment.Aborted);

        public void Commit(Enlistment enlistment) => End("committed", enlistment.Done);

        public void Rollback(Enlistment enlistment) => End("rolled back", enlistment.Done);

        public void InDoubt(Enlistment enlistment) => End("in doubt", enlistment.Done);

        private void End(string outcome, Action confirm)
        {
            Outcome = outcome;
            confirm();
        }
    }
}
