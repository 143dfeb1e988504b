using System;
using System.Transactions;
using Handfast.Messaging;
using Mono.Data.Sqlite;

/// <summary>A program for MSMQ in the C# of .NET Framework, for the netstandard2.0 build under Mono.</summary>
internal static class MonoMsmq
{
    private const MessageQueueTransactionType Automatic = MessageQueueTransactionType.Automatic;

    private static void Main()
    {
        var carts = MessageQueue.Create(@".\private$\carts", true);
        carts.Formatter = new BinaryMessageFormatter();
        carts.Send(new[] { "two", "lamps" });
        var shipments = new MessageQueue(@".\private$\shipments");
        using (var connection = new SqliteConnection("Data Source=shop.db;Journal Mode=WAL"))
        {
            connection.Open();
            Book(carts, shipments, connection, completes: false);
            Book(carts, shipments, connection, completes: true);
        }
        Console.WriteLine(shipments.EndPeek(shipments.BeginPeek(TimeSpan.FromSeconds(60))).Body);
        Environment.ExitCode = carts.GetCount() == 0 && shipments.GetCount() == 1 ? 0 : 1;
    }

    private static void Book(MessageQueue carts, MessageQueue shipments, SqliteConnection connection, bool completes)
    {
        using (var scope = new TransactionScope())
        {
            var order = string.Join(" ", (string[])carts.Receive(TimeSpan.FromSeconds(60), Automatic).Body);
            var work = (SqliteTransaction)Ambient.Join("shop", connection);
            using (var insert = new SqliteCommand("insert into booking values (@body)", connection, work))
            {
                insert.Parameters.AddWithValue("@body", order);
                insert.ExecuteNonQuery();
            }
            shipments.Send(order, Automatic);
            if (completes)
            {
                scope.Complete();
            }
        }
    }
}
