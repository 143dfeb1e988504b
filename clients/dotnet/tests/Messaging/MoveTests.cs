using System.Transactions;
using Handfast.Tests;
using static Handfast.Messaging.MessageQueueErrorCode;
using static Handfast.Messaging.Tests.Msmq;

namespace Handfast.Messaging.Tests;

/// <summary>Subqueues, and <see cref="MessageQueue.Move(long, MessageQueue)"/>.</summary>
internal static class MoveTests
{
    [Test]
    public static void AMessageMovesToASubqueueWithItsTransactionAndBack()
    {
        var orders = NewQueue("a", "b");
        var (poison, first) = (Create(orders.Path + ";poison"), orders.Peek());
        using var transaction = new MessageQueueTransaction();
        foreach (var end in (Action[])[transaction.Abort, transaction.Commit])
        {
            Assert.Equal("a b", orders.Texts());
            transaction.Begin();
            orders.Move(first.LookupId, poison, transaction);
            Assert.Throws<InvalidOperationException>(() => orders.Move(first.LookupId, poison));
            Assert.Equal("", poison.Texts());
            end();
        }
        Assert.Equal(("b", first.Id), (orders.Texts(), new MessageQueue("FormatName:" + poison.FormatName).Peek().Id));
        poison.Move(poison.Peek().LookupId, orders);
        Assert.Equal(("b a", ""), (orders.Texts(), poison.Texts()));
    }

    [Test]
    public static void AProgramThatCatchesARefusedMoveCannotCommitTheReceiveAlone()
    {
        var orders = NewQueue("a");
        var (missing, lookupId) = (new MessageQueue(orders.Path + ";missing"), orders.Peek().LookupId);
        Assert.Contains("~missing", Fails(QueueNotFound, () => orders.Move(lookupId, missing)).Message);
        using var scope = new TransactionScope();
        Fails(QueueNotFound, () => orders.Move(lookupId, missing, MessageQueueTransactionType.Automatic));
        scope.Complete();
        Assert.Throws<TransactionAbortedException>(scope.Dispose);
        Assert.Equal("a", orders.Texts());
    }

    [Test]
    public static void AnEncryptedMessageMovesWithoutItsKey()
    {
        var (orders, key) = (NewQueue(), PrivateKey.Generate());
        var poison = Create(orders.Path + ";poison");
        var message = new OutgoingMessage("<string>a</string>") { EncryptTo = key.PublicKey };
        Wait(HandfastSettings.Client.SendAsync(orders.Name(), message));
        orders.Move(orders.Peek().LookupId, poison);
        HandfastSettings.DecryptionKeys = [key];
        Assert.Equal(("", "a"), (orders.Texts(), poison.Texts()));
    }
}
