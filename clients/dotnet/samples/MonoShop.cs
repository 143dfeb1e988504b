using System;
using System.Threading.Tasks;
using Handfast;
using Mono.Data.Sqlite;

/// <summary>The guide's first program in the C# of .NET Framework, for the netstandard2.0 build under Mono.</summary>
internal static class MonoShop
{
    private static void Main() => RunAsync().GetAwaiter().GetResult();

    private static async Task RunAsync()
    {
        using (var handfast = await HandfastClient.ConnectAsync())
        using (var connection = new SqliteConnection("Data Source=shop.db;Journal Mode=WAL"))
        using (var tx = handfast.Begin())
        {
            connection.Open();
            var order = await tx.ReceiveAsync(@".\private$\orders", TimeSpan.FromSeconds(5));
            var work = (SqliteTransaction)await tx.JoinAsync("shop", connection);
            using (var insert = new SqliteCommand("insert into booking values (@body)", connection, work))
            {
                insert.Parameters.AddWithValue("@body", order.Text);
                insert.ExecuteNonQuery();
            }
            await tx.SendAsync("shipments", order.Text);
            await tx.CommitAsync();
        }
    }
}
