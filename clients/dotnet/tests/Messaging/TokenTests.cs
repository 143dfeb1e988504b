using System.Transactions;
using Handfast.Tests;
using static Handfast.Messaging.Tests.Msmq;

namespace Handfast.Messaging.Tests;

/// <summary>One transaction in the scopes of several services. Each has its own scope and session.</summary>
internal static class TokenTests
{
    private static TestDatabase Stock => field ??= TestDatabase.TwoPhase();

    [Test]
    public static void AScopeThatHasJoinedCommitsWithItsOwner() => CallThrough("A", "B");

    [Test]
    public static void AScopeThatHasJoinedPassesTheTransactionOn() => CallThrough("A", "B", "C");

    [Test]
    public static void AnUnusedTokenOrAFailedJoinRollsTheScopeBack()
    {
        var queue = NewQueue();
        using var stock = new EnlistingConnection(Stock);
        Assert.Throws<InvalidOperationException>(() => Ambient.Export());
        Action[] works =
        [
            () =>
            {
                queue.Send("unused", Automatic);
                Ambient.Export();
            },
            () =>
            {
                Fails(MessageQueueErrorCode.TransactionImport, () => Ambient.JoinTransaction("no token"));
                Fails(MessageQueueErrorCode.TransactionSequence, () => queue.Send("alone", Automatic));
            },
            () =>
            {
                queue.Send("before the join", Automatic);
                Assert.Throws<InvalidOperationException>(() => Ambient.JoinTransaction("too late"));
            },
            () =>
            {
                var token = Ambient.Export();
                using var dependent = new TransactionScope(TransactionScopeOption.RequiresNew);
                Ambient.JoinTransaction(token);
                var refusal = Fails(MessageQueueErrorCode.InvalidParameter, () => Ambient.Enlist(Stock.Name, stock));
                Assert.Contains("pass it to Ambient.Join,", refusal.Message);
            },
        ];
        foreach (var work in works)
        {
            using var scope = new TransactionScope();
            work();
            scope.Complete();
            Assert.Throws<TransactionAbortedException>(scope.Dispose);
        }
        Assert.Equal(0, queue.GetCount());
    }

    /// <summary>Each service fails once, unnoticed by its caller. The first and the last have a database.</summary>
    private static void CallThrough(params string[] services)
    {
        var (orders, picks, ledger) = (NewQueue("a"), NewQueue(), TestDatabase.Sqlite());
        using var stock = Stock.Open();
        stock.Execute("delete from booking");
        foreach (var failing in services.Append(null))
        {
            Assert.Equal("a", orders.Peek(Long).Body);
            Assert.Equal(("", 0, 0), (picks.Texts(), ledger.Bodies().Length, Stock.Bodies().Length));
            Assert.Equal(failing is null, Serve(0, null, failing));
        }
        Eventually(() => Stock.Bodies().Length == 1);
        Assert.Equal(("", string.Join(' ', services), 1), (orders.Texts(), picks.Texts(), ledger.Bodies().Length));

        bool Serve(int index, string? token, string? failing)
        {
            using var scope = new TransactionScope(TransactionScopeOption.RequiresNew);
            if (token is null)
            {
                orders.Receive(Long, Automatic);
                using var connection = new EnlistingConnection(ledger) { IsLikeSqlClient = true };
                connection.Open();
                Ambient.Enlist(ledger.Name, connection);
                connection.Execute("insert into booking values ('booked')");
            }
            else
            {
                Ambient.JoinTransaction(token);
            }
            picks.Send(services[index], Automatic);
            if (index + 1 < services.Length)
            {
                var exported = Ambient.Export();
                Wait(OnThread(() => Serve(index + 1, exported, failing)));
            }
            else
            {
                Ambient.Join(Stock.Name, stock).Execute("insert into booking values ('reserved')");
            }
            return services[index] != failing && TryCommit(scope);
        }
    }

    private static bool TryCommit(TransactionScope scope)
    {
        try
        {
            scope.Complete();
            scope.Dispose();
            return true;
        }
        catch (TransactionAbortedException)
        {
            return false;
        }
    }
}
