using Handfast.Messaging;

namespace Handfast.SelfTest;

/// <summary>A queue for one check, in which a transaction replaces an order with a shipment.</summary>
internal static class ScratchQueue
{
    public const string Order = "order";
    public const string Shipment = "shipment";

    public static readonly TimeSpan Patience = TimeSpan.FromSeconds(30);

    /// <summary>Gives the work a new queue with the order, and checks the body of the one remaining message.</summary>
    public static void Check(this Report report, string name, string remaining, Action<MessageQueue> work) =>
        report.Check(name, () =>
        {
            using var queue = MessageQueue.Create($@".\private$\selftest-{Guid.NewGuid():N}");
            try
            {
                queue.Formatter = new XmlMessageFormatter([typeof(string)]);
                queue.Send(Order);
                work(queue);
                Report.Expect("the remaining message", remaining, queue.Receive(Patience).Body);
                Report.Expect("further messages", 0, queue.GetCount());
            }
            finally
            {
                Delete(queue.Path);
            }
        });

    /// <summary>Replaces the order in the current scope, or without a transaction if there is none.</summary>
    public static void Ship(MessageQueue queue)
    {
        Report.Expect("the message", Order, queue.Receive(Patience, MessageQueueTransactionType.Automatic).Body);
        queue.Send(Shipment, MessageQueueTransactionType.Automatic);
    }

    /// <summary>A failure here must not hide that of the check.</summary>
    private static void Delete(string path)
    {
        try
        {
            MessageQueue.Delete(path);
        }
        catch (MessageQueueException error)
        {
            Console.Error.WriteLine($"cannot delete {path}: {error.Message}");
        }
    }
}
