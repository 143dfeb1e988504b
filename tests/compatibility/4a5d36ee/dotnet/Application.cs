// A program that was written against commit 4a5d36ee. It has to go on working, so this file is never changed.
// Its argument is the path of SQLite's shared library.
using System.Data;
using System.Runtime.InteropServices;
using Handfast;
using Handfast.Messaging;
using Mono.Data.Sqlite;

NativeLibrary.SetDllImportResolver(typeof(SqliteConnection).Assembly, (_, _, _) => NativeLibrary.Load(args[0]));
var wait = TimeSpan.FromSeconds(60);
await using var hf = await HandfastClient.ConnectAsync();
await using var shop = new SqliteConnection("Data Source=shop.db;Journal Mode=WAL");
await shop.OpenAsync();
await hf.CreateQueueAsync("orders", new Dictionary<string, string> { ["retry"] = "1ms" });
await hf.CreateQueueAsync("shipments");

await Within();
await Subscriber();
await Acknowledgments();
using var rows = new SqliteCommand("select group_concat(body) from booking", shop);
Print("rows:", rows.ExecuteScalar());

// Only the signature of Enlist is checked, because the call needs a driver that enlists in a TransactionScope.
Action<string, System.Data.Common.DbConnection> enlist = Ambient.Enlist;

async Task Within()
{
    foreach (var (body, end) in new[] { ("ghost", "rollback"), ("lamp", "commit") })
    {
        await Execute("begin immediate");
        await hf.WithinAsync("ledger", Execute, tx => tx.SendAsync("orders", body), timeout: wait * 2);
        await Execute(end);
    }
    try
    {
        await Book("bad");
    }
    catch (SqliteException)
    {
        Print("refused: bad");
    }
    await Book("lamp");
    Print("shipped:", (await hf.ReceiveAsync("shipments", wait))!.Text);
}

Task Book(string row) => hf.RunAsync(async tx =>
{
    var order = (await tx.ReceiveAsync("orders", wait))!;
    Print("order:", order.Text, order.Attempts, order.Deliveries, order.Redelivered);
    await using var work = await shop.BeginTransactionAsync(IsolationLevel.Serializable);
    await tx.WithinAsync("ledger", Execute, async () =>
    {
        await tx.SendAsync("shipments", row);
        await Execute($"insert into booking values ('{row}')");
    });
    await work.CommitAsync();
});

async Task Subscriber()
{
    await hf.CreateTopicAsync("offers");
    await hf.SubscribeAsync("offers", "orders", ["selector~=JMSType IN ('emea', 'amer')"]);
    await hf.SendManyAsync("offers", [new("safe") { Label = "apac" }, new("chair") { Label = "emea" }]);
    await hf.RunAsync(async tx =>
    {
        var order = (await tx.ReceiveAsync("orders", wait))!;
        await tx.JoinAsync("ledger", shop, IsolationLevel.Serializable);
        await Execute($"insert into booking values ('{order.Text}')");
    });
}

async Task Acknowledgments()
{
    await hf.CreateQueueAsync("acks");
    await hf.SendAsync("orders", new OutgoingMessage("pen")
    {
        Acknowledge = Acknowledge.Failures,
        AcknowledgeTo = "acks",
        AcknowledgeBody = true,
    });
    await hf.RunAsync(async tx => await tx.RejectAsync((await tx.ReceiveAsync("orders", wait))!, "sold out"));
    Print("acknowledged:", (await hf.ReceiveAsync("acks", wait))!.Text);
}

async Task Execute(string sql)
{
    await using var command = new SqliteCommand(sql, shop);
    await command.ExecuteNonQueryAsync();
}

static void Print(params object?[] values) => Console.WriteLine(string.Join(' ', values));
