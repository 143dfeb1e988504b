using System.Transactions;
using Handfast.Tests;
using static Handfast.Messaging.Tests.Msmq;

namespace Handfast.Messaging.Tests;

/// <summary>The calls of <see cref="MessageQueue"/> inside the handler of a worker.</summary>
internal static class HandlerTests
{
    private const MessageQueueTransactionType Alone = MessageQueueTransactionType.Single;

    [Test]
    public static void AutomaticSendsJoinInTheirOrder()
    {
        var (shipments, log) = (NewQueue(), NewQueue());
        RollBackOnce(async tx =>
        {
            shipments.Send(new Message("a") { ResponseQueue = log }, Automatic);
            await tx.SendAsync(shipments.Name(), "<string>b</string>");
            log.Send("single", Alone);
            using (new TransactionScope(TransactionScopeOption.Suppress))
            {
                log.Send("suppressed", Automatic);
            }
            await Task.Run(() => shipments.Send("c", Automatic));
        });
        Assert.Equal(("a b c", "single suppressed single suppressed"), (shipments.Texts(), log.Texts()));
    }

    [Test]
    public static void AMessageThatIsPassedOnIsNeitherLostNorRepeated()
    {
        var (parked, shipments) = (NewQueue("a", "b"), NewQueue());
        RollBackOnce(() => Fails(MessageQueueErrorCode.IOTimeout, () =>
        {
            while (true)
            {
                shipments.Send(parked.Receive(Short, Automatic), Automatic);
            }
        }));
        Assert.Equal(("", "a b"), (parked.Texts(), shipments.Texts()));
    }

    [Test]
    public static void ARequestGetsItsReply()
    {
        foreach (var type in Enum.GetValues<MessageQueueTransactionType>())
        {
            var (requests, replies, shipments) = (NewQueue(), NewQueue(), NewQueue());
            var responder = OnThread(() =>
            {
                replies.Send(new Message("1") { CorrelationId = requests.Receive(Long).Id });
                replies.Send(new Message("2") { CorrelationId = requests.Receive(Long).Id });
                return true;
            });
            RollBackOnce(() =>
            {
                var request = new Message("price") { ResponseQueue = replies };
                requests.Send(request, Alone);
                shipments.Send(replies.ReceiveByCorrelationId(request.Id, Long, type).Body!, Automatic);
            });
            Wait(responder);
            Assert.Equal(("2", "", ""), (shipments.Texts(), requests.Texts(), replies.Texts()));
        }
    }

    [Test]
    public static void ACallThatWouldCommitByItselfFailsTheHandlerEvenIfItIsCaught()
    {
        var (parked, shipments, log) = (NewQueue("a"), NewQueue(), NewQueue());
        using var exclusive = new MessageQueue(parked.Path, sharedModeDenyReceive: true);
        Refused("remove the scope", () =>
        {
            using var scope = new TransactionScope();
            shipments.Send("never", Automatic);
        });
        Refused("no reply", () =>
        {
            shipments.Send(new Message("never") { ResponseQueue = parked }, Automatic);
            parked.Receive(Long, Automatic);
        });
        Refused("ResponseQueue", () =>
        {
            log.Send("asking", Alone);
            parked.Receive(Long, Automatic);
        });
        Refused("would lose", () => parked.Receive(Long));
        Refused("DenySharedReceive", () => exclusive.Receive(Long, Automatic));
        exclusive.Close();
        Assert.Equal(("a", ""), (parked.Texts(), shipments.Texts()));
        using var other = new TestServer();
        Use(other);
        Refused("server or key", () => shipments.Send("never", Automatic));
    }

    [Test]
    public static void ATaskThatOutlivesItsHandlerCannotJoin()
    {
        var (shipments, context) = (NewQueue(), (ExecutionContext?)null);
        RollBackOnce(() => context = ExecutionContext.Capture());
        Assert.Contains("has ended", Assert.Throws<InvalidOperationException>(() => Send(Automatic)).Message);
        Send(Alone);
        Assert.Equal("a", shipments.Texts());

        void Send(MessageQueueTransactionType type) =>
            ExecutionContext.Run(context!, _ => shipments.Send("a", type), null);
    }

    private static void Refused(string remedy, Action call)
    {
        var errors = new List<Exception>();
        Handle((_, order) => Task.Run(() =>
            errors.Add(order.Abandoned == 0 ? Assert.Throws<InvalidOperationException>(call) : new IOException())));
        Assert.True(errors is [InvalidOperationException, IOException]);
        Assert.Contains(remedy, errors[0].Message);
    }

    private static void RollBackOnce(Action handler) => RollBackOnce(_ => Task.Run(handler));

    /// <summary>Handles one message, whose first complete call is rolled back.</summary>
    private static void RollBackOnce(Func<HandfastTransaction, Task> handler)
    {
        var calls = 0;
        Handle(async (tx, order) =>
        {
            Assert.Equal(calls, order.Abandoned);
            await handler(tx);
            if (++calls == 1)
            {
                throw new IOException("the printer is busy");
            }
        });
        Assert.Equal(2, calls);
    }

    private static void Handle(Func<HandfastTransaction, ReceivedMessage, Task> handler) =>
        Wait(HandfastClient.WithResultAsync(WorkerTests.QuietWorker()
            .Handle(TestServer.Shared.NewQueue("a"), (tx, order, _) => handler(tx, order)).RunUntilEmptyAsync()));
}
