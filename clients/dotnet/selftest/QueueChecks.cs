using System.Transactions;
using Handfast.Messaging;
using static Handfast.SelfTest.ScratchQueue;

namespace Handfast.SelfTest;

/// <summary>The checks that need no database.</summary>
internal static class QueueChecks
{
    public static void Run(Report report)
    {
        report.Check("send and receive", Shipment, Ship);
        report.Check("a large message ends a waiting receive", Shipment, queue =>
        {
            queue.Receive(Patience);
            var (waiting, body) = (queue.BeginReceive(Patience), new string('\u00e4', 1 << 20));
            queue.Send(body);
            Report.Expect("the body is unchanged", true, Equals(body, queue.EndReceive(waiting).Body));
            queue.Send(Shipment);
        });
        report.Check("a transaction commits", Shipment, queue => InTransaction(queue, work => work.Commit()));
        report.Check("a transaction aborts", Order, queue => InTransaction(queue, work => work.Abort()));
        report.Check("a scope commits", Shipment, queue =>
        {
            using var scope = new TransactionScope();
            Ship(queue);
            scope.Complete();
        });
        report.Check("a scope rolls back", Order, queue =>
        {
            using var scope = new TransactionScope();
            Ship(queue);
        });
    }

    private static void InTransaction(MessageQueue queue, Action<MessageQueueTransaction> end)
    {
        using var transaction = new MessageQueueTransaction();
        transaction.Begin();
        queue.Receive(Patience, transaction);
        queue.Send(Shipment, transaction);
        end(transaction);
    }
}
