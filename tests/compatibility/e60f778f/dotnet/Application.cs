// A program that was written against commit e60f778f. It has to go on working, so this file is never changed.
// Its argument is the path of SQLite's shared library.
using System.Data.Common;
using System.Runtime.InteropServices;
using System.Text;
using System.Transactions;
using Handfast;
using Handfast.Messaging;
using Mono.Data.Sqlite;

NativeLibrary.SetDllImportResolver(typeof(SqliteConnection).Assembly, (_, _, _) => NativeLibrary.Load(args[0]));
var wait = TimeSpan.FromSeconds(30);
await using var hf = await HandfastClient.ConnectAsync();
await using var shop = new SqliteConnection("Data Source=shop.db;Journal Mode=WAL");
await shop.OpenAsync();

await Sends();
await Orders();
await Topics();
await Requests();
await Signatures();
await Shared();
MsmqMessages();
MsmqScopes();
MsmqEncryption();
using var rows = new SqliteCommand("select group_concat(body) from booking", shop);
Print("rows:", rows.ExecuteScalar());

async Task Sends()
{
    await hf.CreateQueueAsync("invoices", new Dictionary<string, string> { ["max-attempts"] = "3" });
    var invoice = new OutgoingMessage("17") { Label = "new", Priority = 5, Headers = { ["shop"] = [.. "north"u8] } };
    var first = await hf.SendAsync("invoices", invoice, new SendOptions { Once = "invoice-17" });
    var (ids, isRepeated) = await hf.SendManyAsync("invoices", [invoice], new SendOptions { Once = "invoice-17" });
    Print("repeated:", isRepeated, ids[0] == first);
    var got = await Next("invoices");
    Print("received:", got.Text, got.Label, got.Priority, got.Headers["shop"], got.Attempts);
    var producer = await hf.OpenProducerAsync("billing");
    await producer.SendManyAsync("invoices", [new("18"), new("19")]);
    var later = await hf.SendAsync("invoices", new OutgoingMessage("20") { Delay = TimeSpan.FromHours(1) });
    var info = await hf.GetQueueAsync("invoices");
    Print("queue:", producer.Next, info.Messages, info.Scheduled, info.MaxAttempts);
    var page = await hf.PeekAsync("invoices", new PeekOptions { Max = 2 });
    await using (var tx = await hf.BeginAsync(timeout: TimeSpan.FromMinutes(2)))
    {
        await tx.CancelScheduledAsync("invoices", later);
        await tx.RejectAsync(await tx.ReceiveAtAsync("invoices", page[1].Place), "no amount");
        await tx.CommitAsync();
    }
    var letter = await Next("dead-letter");
    Print("dead letter:", letter.Text, letter.DeadLetter?.Queue, letter.DeadLetter?.Error);
    await hf.SetQueueAsync("invoices", new Dictionary<string, string> { ["quota-messages"] = "1" });
    var full = await Fails<RefusedException>(() => hf.SendAsync("invoices", "21"));
    Print("full:", full.Code, full.IsRetryable, full.MayHaveHappened);
    Print("purged:", await hf.PurgeQueueAsync("invoices"));
    await hf.SendAsync("invoices", new OutgoingMessage("22"), new SendOptions { Express = true });
    await using (var reader = await hf.OpenExclusiveAsync("invoices", wait))
    {
        await using var tx = reader.Begin();
        Print("exclusive:", reader.IsHeld, (await tx.ReceiveAsync("invoices", wait))?.Body);
        await tx.CommitAsync();
    }
    await hf.DeleteQueueAsync("invoices", discard: true);
    Print("deleted:", (await Fails<RefusedException>(() => hf.GetQueueAsync("invoices"))).Code);
}

async Task Orders()
{
    await hf.CreateQueueAsync("orders", new Dictionary<string, string> { ["order"] = "key", ["max-attempts"] = "1" });
    await hf.CreateQueueAsync("shipments");
    await hf.SendAsync("orders", new OutgoingMessage("bad") { Key = "bob" });
    await hf.SendManyAsync("orders", [new("lamp") { Key = "ann" }, new("desk") { Key = "ann" }]);
    Print("outcome:", (await hf.GetOutcomeAsync(await Book("ann"))).State);
    Print("shipped:", (await Next("shipments")).Text, (await Next("shipments")).Key);
    await Fails<DbException>(() => Book("bob"));
    Print("failed:", (await Next("dead-letter")).DeadLetter?.Reason);
    using var stop = new CancellationTokenSource(10);
    await Fails<OperationCanceledException>(() => hf.ReceiveAsync("orders", Timeout.InfiniteTimeSpan, stop.Token));
}

Task<string> Book(string key) => hf.RunAsync(async tx =>
{
    var batch = await tx.ReceiveManyAsync("orders", max: 10, wait: wait, key: Encoding.UTF8.GetBytes(key));
    var work = await tx.JoinAsync("ledger", shop);
    foreach (var order in batch)
    {
        Insert(work, order.Text);
        await tx.SendWithCommitAsync("shipments", order.ToOutgoing());
    }
    return tx.Id!;
});

async Task Topics()
{
    await hf.CreateTopicAsync("prices");
    await hf.CreateQueueAsync("acks");
    await using var mine = await hf.CreateTemporaryQueueAsync();
    await hf.SubscribeAsync("prices", mine.Name, ["label=oil"]);
    var subscription = (await hf.GetSubscriptionsAsync("prices")).Single();
    Print("subscription:", subscription.Filters[0][0], subscription.State);
    await hf.SendAndAwaitReachedAsync("prices", new("70"), wait);
    var price = new OutgoingMessage("71") { Label = "oil", Acknowledge = Acknowledge.Receive, AcknowledgeTo = "acks" };
    await hf.SendAsync("prices", price);
    var copy = await Next(mine.Name);
    Print("copy:", copy.Text, copy.Topic, (await Next("acks")).AcknowledgmentClass);
    await hf.UnsubscribeAsync("prices", mine.Name);
}

async Task Requests()
{
    await hf.CreateQueueAsync("quotes");
    var reply = hf.RequestAsync("quotes", new("7"), wait);
    await hf.RunAsync(async tx => await tx.ReplyAsync((await tx.ReceiveAsync("quotes", wait))!, new("9.90")));
    Print("reply:", (await reply)?.Text);
    var failure = Fails<UndeliveredException>(() => hf.RequestAsync("quotes", new("8"), wait));
    await using var rejecting = hf.Begin();
    await rejecting.ReceiveAsync("quotes", wait);
    await rejecting.RollbackAsync(Blame.Reject, "no such item");
    Print("request:", (await failure).AcknowledgmentClass);
}

async Task Signatures()
{
    var (key, signers) = (PrivateKey.Read("shop.key"), TrustedKeys.Read("shop.pub"));
    var settings = new Dictionary<string, string> { ["recipient"] = PublicKey.Read("payroll.pub").ToBase64() };
    await hf.CreateQueueAsync("salaries", settings);
    var recipient = await hf.GetRecipientAsync("salaries");
    await hf.SendAsync("salaries", new OutgoingMessage("100") { SignWith = key, EncryptTo = recipient });
    await hf.RunAsync(async tx => await tx.MoveAsync((await tx.ReceiveAsync("salaries", wait))!, "shipments"));
    var salary = await Next("shipments");
    var signer = salary.Verify(signers, signedFor: "salaries");
    Print("signed:", signer.Name, salary.Decrypt(PrivateKey.Read("payroll.key")), salary.EncryptedFor == recipient.Id);
    await Fails<BadSignatureException>(() => hf.VerifyAsync(salary));
    await Fails<BadEncryptionException>(() => Task.FromResult(salary.Decrypt(key)));
}

async Task Shared()
{
    await using var other = new HandfastClient();
    await hf.RunAsync(async tx =>
    {
        await using var part = await other.JoinTransactionAsync(await tx.ExportAsync());
        await part.SendAsync("shipments", "pick");
        await part.FinishAsync();
        Print("empty before the commit:", await hf.ReceiveAsync("shipments") is null);
    });
    Print("shared:", (await Next("shipments")).Text);
    await Fails<RolledBackException>(() => hf.RunAsync(tx => tx.ExportAsync()));
}

void MsmqMessages()
{
    const string Path = @".\private$\parcels";
    using var parcels = MessageQueue.Create(Path, true);
    using var acks = new MessageQueue(@".\private$\acks");
    parcels.Label = "Parcels";
    parcels.Formatter = new XmlMessageFormatter([typeof(string)]);
    parcels.MessageReadPropertyFilter.SetAll();
    using var parcel = new Message("large")
    {
        AppSpecific = 7,
        Extension = [.. "extension"u8],
        Recoverable = true,
        AcknowledgeType = AcknowledgeTypes.PositiveReceive,
        AdministrationQueue = acks,
    };
    using (var transaction = new MessageQueueTransaction())
    {
        transaction.Begin();
        parcels.Send("small", "first", transaction);
        parcels.Send(parcel, "second", transaction);
        transaction.Commit();
        Print("MSMQ queue:", transaction.Status, parcels.Label, parcels.Transactional, parcels.GetCount());
    }
    Print(["MSMQ labels:", .. parcels.GetAllMessages().Select(each => each.Label)]);
    using (var cursor = parcels.CreateCursor())
    {
        var current = parcels.Peek(wait, cursor, PeekAction.Current);
        Print("MSMQ cursor:", current.Body, parcels.Peek(wait, cursor, PeekAction.Next).Body);
    }
    var got = parcels.ReceiveById(parcel.Id, wait, MessageQueueTransactionType.Single);
    Print("MSMQ by id:", got.Body, got.AppSpecific, got.Extension);
    Print("MSMQ acknowledgment:", acks.ReceiveByCorrelationId(parcel.Id, wait).Acknowledgment);
    Print("MSMQ asynchronous:", parcels.EndReceive(parcels.BeginReceive(wait)).Body);
    Print("MSMQ errors:", Code(() => parcels.Receive(TimeSpan.Zero)), Code(() => MessageQueue.Create(Path)));
    MessageQueue.Delete(Path);
    Print("MSMQ exists:", MessageQueue.Exists(Path));
}

void MsmqScopes()
{
    using var orders = new MessageQueue(@".\private$\orders") { Formatter = new ActiveXMessageFormatter() };
    using var shipments = new MessageQueue(@"FormatName:DIRECT=OS:.\private$\shipments");
    orders.Send("chair", MessageQueueTransactionType.Single);
    for (var attempt = 1; attempt <= 2; attempt++)
    {
        using var scope = new TransactionScope();
        var order = (string)orders.Receive(wait, MessageQueueTransactionType.Automatic).Body!;
        Insert(Ambient.Join("ledger", shop), order);
        shipments.Send(order, $"attempt {attempt}", MessageQueueTransactionType.Automatic);
        if (attempt == 2)
        {
            scope.Complete();
        }
    }
    Print("MSMQ scope:", shipments.Receive(wait).Label, orders.GetCount());
}

void MsmqEncryption()
{
    HandfastSettings.DecryptionKeys = [PrivateKey.Read("payroll.key")];
    using var salaries = new MessageQueue(@".\private$\salaries");
    salaries.Formatter = new XmlMessageFormatter([typeof(int)]);
    salaries.EncryptionRequired = EncryptionRequired.Body;
    salaries.Send(new Message(200) { UseEncryption = true });
    Print("MSMQ encrypted:", salaries.Receive(wait).Body, Code(() => salaries.Send(300)));
}

async Task<ReceivedMessage> Next(string queue) =>
    await hf.ReceiveAsync(queue, wait) ?? throw new TimeoutException($"{queue} is empty");

static void Insert(DbTransaction work, string body)
{
    using var insert = work.Connection!.CreateCommand();
    (insert.Transaction, insert.CommandText) = (work, "insert into booking values (@body)");
    insert.Parameters.Add(new SqliteParameter("@body", body));
    insert.ExecuteNonQuery();
}

static void Print(params object?[] values) =>
    Console.WriteLine(string.Join(' ', values.Select(v => v is byte[] bytes ? Encoding.UTF8.GetString(bytes) : v)));

static async Task<T> Fails<T>(Func<Task> call) where T : Exception
{
    try
    {
        await call();
    }
    catch (T error)
    {
        return error;
    }
    throw new InvalidOperationException($"no {typeof(T)} was thrown");
}

static MessageQueueErrorCode Code(Action call) =>
    Fails<MessageQueueException>(() => Task.Run(call)).Result.MessageQueueErrorCode;
