using System.Data.Common;
using System.Transactions;
using Handfast.Tests;

namespace Handfast.Messaging.Tests;

/// <summary>The worker for <c>handfast crash-test --program</c> that is written as for MSMQ and MSDTC.</summary>
/// <remarks>If it <c>enlists</c>, each statement opens a connection of its own, and the driver commits.</remarks>
internal sealed class ScopeWorker(CrashHistory history, bool enlists, CancellationToken stop)
{
    private const MessageQueueTransactionType Automatic = MessageQueueTransactionType.Automatic;

    public static void Run(bool enlists)
    {
        using var stop = new CancellationTokenSource();
        using var signal = CrashHistory.CancelOnTermination(stop);
        var threads = Enumerable.Range(1, CrashHistory.Workers)
            .Select(number => new Thread(new ScopeWorker(new(number), enlists, stop.Token).Work))
            .ToList();
        threads.ForEach(thread => thread.Start());
        threads.ForEach(thread => thread.Join());
    }

    private static void ExecuteEnlisted(string sql, object?[] values)
    {
        using var connection = new EnlistingConnection(new("ledger", CrashHistory.Database));
        Ambient.Enlist("ledger", connection);
        connection.Open();
        connection.Execute(sql, values);
    }

    private void Work()
    {
        while (!stop.IsCancellationRequested)
        {
            try
            {
                using var connection = Drivers.Open(CrashHistory.Database);
                while (!stop.IsCancellationRequested)
                {
                    if (!Turn(connection) && CrashHistory.UntilEmpty)
                    {
                        return;
                    }
                }
            }
            catch (Exception error) when (error is DbException or MessageQueueException or TransactionException)
            {
                // The server or the database is away, or it has refused the message.
                Console.Error.WriteLine(error.InnerException?.Message ?? error.Message);
                Thread.Sleep(20);
            }
        }
    }

    /// <summary>Returns false if there was no message.</summary>
    private bool Turn(DbConnection connection)
    {
        using var scope = new TransactionScope();
        if (Receive() is not { } order)
        {
            return false;
        }
        var (id, key, body) = (Ambient.TransactionId!, order.CorrelationId, ((MemoryStream)order.BodyStream).ToArray());
        history.Tell("ok", "begin", id);
        history.Tell("ok", "receive", id, "orders", CrashHistory.Described(key, body));
        try
        {
            history.Write(enlists ? ExecuteEnlisted : Ambient.Join("ledger", connection).Execute, id, key, body);
            using var shipments = new MessageQueue(@".\private$\shipments");
            order.Headers[CrashHistory.SentBy] = Bytes.Of(id);
            history.Tell("invoke", "send", id, "shipments", CrashHistory.Described(key, body, id));
            shipments.Send(order, Automatic);
            history.Tell("ok", "send", id, "shipments", CrashHistory.Described(key, body, id));
        }
        catch (Exception error)
        {
            history.Tell("invoke", "rollback", id);
            Transaction.Current!.Rollback(error);
            throw;
        }
        history.Tell("invoke", "commit", id);
        try
        {
            scope.Complete();
            scope.Dispose();
        }
        catch (TransactionException error)
        {
            history.Tell(error is TransactionAbortedException ? "fail" : "unknown", "commit", id);
            throw;
        }
        history.Tell("ok", "commit", id);
        return true;
    }

    private Message? Receive()
    {
        using var orders = new MessageQueue(@".\private$\orders");
        history.Tell("invoke", "receive", null, "orders", null);
        try
        {
            return orders.Receive(TimeSpan.FromSeconds(CrashHistory.UntilEmpty ? 5 : 1), Automatic);
        }
        catch (MessageQueueException error) when (error.MessageQueueErrorCode == MessageQueueErrorCode.IOTimeout)
        {
            history.Tell("ok", "receive", null, "orders", null);
            return null;
        }
    }
}
