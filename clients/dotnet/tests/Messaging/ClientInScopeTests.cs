using System.Transactions;
using Handfast.Tests;
using static Handfast.Messaging.Tests.Msmq;

namespace Handfast.Messaging.Tests;

/// <summary>The calls of <see cref="HandfastClient"/> inside a scope, in which it takes no part.</summary>
internal static class ClientInScopeTests
{
    private const TransactionScopeAsyncFlowOption Flows = TransactionScopeAsyncFlowOption.Enabled;

    private static HandfastClient Client => TestServer.Shared.Client;

    [Test]
    public static async Task AScopeRefusesAllThatWouldCommitByItself()
    {
        var (orders, message) = (NewQueue("a"), new OutgoingMessage("never"));
        var (name, producer) = (orders.Name(), await Client.OpenProducerAsync(orders.Name()));
        using var reader = await Client.OpenExclusiveAsync(NewQueue().Name());
        using var earlier = Client.Begin();
        await earlier.SendAsync(name, message);
        Func<Task>[] calls =
        [
            () => Client.SendAsync(name, message),
            () => Client.SendAndAwaitReachedAsync(name, message, Short),
            () => Client.RequestAsync(name, message, Short),
            () => Client.RequestAsync(name, message, Short, name),
            () => Client.ReceiveAsync(name),
            () => Client.RunAsync(tx => tx.ReceiveAsync(name)),
            () => Client.BeginAsync(),
            () => Client.JoinTransactionAsync("token"),
            () => producer.SendAsync(name, message),
            () => Task.FromResult(reader.Begin()),
            () => earlier.CommitAsync(),
        ];
        using (var completed = new TransactionScope(Flows))
        {
            completed.Complete();
            await Assert.ThrowsAsync<InvalidOperationException>(calls[0]);
        }
        using (new TransactionScope(Flows))
        {
            orders.Send("b", MessageQueueTransactionType.Single);
            // The second round is in a scope that has been rolled back.
            for (var round = 0; round < 2; round++)
            {
                foreach (var call in calls)
                {
                    Assert.Contains("Suppress", (await Assert.ThrowsAsync<InvalidOperationException>(call)).Message);
                }
                Transaction.Current!.Rollback();
            }
            using var suppressed = new TransactionScope(TransactionScopeOption.Suppress, Flows);
            await Client.SendAsync(name, "<string>c</string>");
        }
        Assert.Equal("a b c", orders.Texts());
    }
}
