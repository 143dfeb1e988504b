using System.Data;
using System.Transactions;
using Handfast.Tests;
using static Handfast.Messaging.MessageQueueErrorCode;
using static Handfast.Messaging.Tests.Msmq;

namespace Handfast.Messaging.Tests;

/// <summary>A program at plant that reads the queues of berlin.</summary>
internal static class MachineTests
{
    [Test]
    public static void AnEntryIsCheckedWhenItIsSet()
    {
        var machines = new MachineAddresses { ["B.example.org"] = ("http://127.0.0.1:1", null) };
        Assert.Equal(("http://127.0.0.1:1", ""), machines["b-example-org"]);
        Assert.Throws<ArgumentException>(() => machines["."] = ("http://127.0.0.1:1", null));
        Assert.Throws<ArgumentException>(() => machines[@"berlin\orders"] = ("http://127.0.0.1:1", null));
        Assert.Throws<ArgumentException>(() => machines["berlin"] = ("no URL", null));
        machines["b.example.org"] = null;
        Assert.True(!machines.All.Any());
    }

    [Test]
    public static void AnotherMachinesQueueIsReadOnceItHasAnEntry()
    {
        using TestServer plant = new("--name", "plant", "--host-name", "works"), berlin = new("--name", "berlin");
        plant.Run("remote", "add", "berlin", berlin.Url);
        berlin.Run("remote", "add", "plant", plant.Url);
        Use(plant);
        try
        {
            WithoutAnEntry(plant);
            HandfastSettings.Machines["Berlin"] = (berlin.Url, null);
            ReadAndAdminister(plant, berlin);
            CommitWithADatabase(TestDatabase.Sqlite(berlin));
            Reply();
            Encrypt(plant, berlin);
            UseOneServerForATransaction(plant, berlin);
        }
        finally
        {
            Array.ForEach(["berlin", "alias", "plant"], name => HandfastSettings.Machines[name] = null);
        }
    }

    private static void WithoutAnEntry(TestServer plant)
    {
        plant.Run("remote", "add", "rome");
        Create(@"plant\private$\own", "c").Peek();
        Open(@"works\private$\own").Purge();
        var rome = Open(@"rome\private$\orders");
        rome.Send("a");
        Action[] calls = [() => rome.Peek(), () => rome.Receive(), rome.Purge, () => MessageQueue.Delete(rome.Path)];
        foreach (var call in calls)
        {
            Assert.Contains("Machines[\"rome\"] = ", Fails(MessageQueueErrorCode.UnsupportedOperation, call).Message);
        }
        Fails(MessageQueueErrorCode.InsufficientProperties, () => rome.Send(new Message("b") { UseTracing = true }));
        var outgoing = new MessageQueue(rome.Path, QueueAccessMode.ReceiveAndAdmin) { Formatter = Strings() };
        Assert.Equal("a", outgoing.Texts());
        outgoing.Purge();
        Assert.Equal(0, rome.GetCount());
    }

    private static void ReadAndAdminister(TestServer plant, TestServer berlin)
    {
        const string Path = @"FormatName:DIRECT=OS:berlin\private$\stock";
        Assert.True(!MessageQueue.Exists(Path));
        var stock = Arrived(Path, "a", "b", "c");
        (stock.Label, stock.UseJournalQueue) = ("Stock", true);
        stock.SetPermissions("Everyone", MessageQueueAccessRights.PeekMessage);
        Assert.Equal("Stock", Wait(berlin.Client.GetQueueAsync("stock")).Settings["label"]);
        Assert.Equal(Path, MessageQueue.GetPrivateQueuesByMachine("berlin").Single().Path);
        Assert.Equal(Wait(berlin.Client.GetManagerIdAsync()), MessageQueue.GetMachineId("berlin"));
        Assert.Equal("a b c", stock.Texts());
        Assert.Equal(Path, stock.EndReceive(stock.BeginReceive()).DestinationQueue.Path);
        Assert.Equal("a", Open(Path + ";JOURNAL").Texts());
        var poison = Create(Path + ";poison");
        stock.Move(stock.Peek().LookupId, poison);
        poison.DenySharedReceive = true;
        Assert.Equal("b", poison.ReceiveById(poison.Peek().Id).Body);
        poison.Close();

        // A send is still stored at plant, where a purge of berlin's queue leaves it.
        var outgoing = new MessageQueue(Path, QueueAccessMode.PeekAndAdmin);
        Eventually(() => outgoing.GetCount() == 0);
        plant.Run("remote", "pause", "berlin");
        stock.Send("d");
        stock.Purge();
        Assert.Equal((0, 1), (stock.GetCount(), outgoing.GetCount()));
        plant.Run("remote", "resume", "berlin");
        Assert.Equal("d", stock.Receive(Long).Body);
        MessageQueue.Delete(Path);
        Assert.True(!MessageQueue.Exists(Path));
    }

    private static void CommitWithADatabase(TestDatabase ledger)
    {
        var orders = Arrived(@"berlin\private$\orders", "a", "b");
        var (here, there) = (Create(@".\private$\shipments"), Create(@"berlin\private$\shipments"));
        using (new TransactionScope())
        {
            using var early = new EnlistingConnection(ledger);
            var refusal = Assert.Throws<MessageQueueException>(() => Ambient.Enlist(ledger.Name, early));
            Assert.Contains("receive first", refusal.Message);
        }
        using IDbConnection kept = ledger.Open();
        bool[] both = [false, true];
        foreach (var (joins, completes) in from joins in both from completes in both select (joins, completes))
        {
            using var scope = new TransactionScope();
            var body = orders.Receive(Long, Automatic).Body!;
            if (joins)
            {
                Ambient.Join(ledger.Name, kept).Execute("insert into booking values (?)", body);
            }
            else
            {
                using var connection = new EnlistingConnection(ledger) { IsLikeSqlClient = true };
                Ambient.Enlist(ledger.Name, (IDbConnection)connection);
                connection.Open();
                connection.Execute("insert into booking values (?)", body);
            }
            Open($"{here.Path},{there.Path}").Send(body, Automatic);
            if (completes)
            {
                scope.Complete();
            }
        }
        Eventually(() => here.GetCount() >= 2);
        Assert.Equal(("", "a b", "a b"), (orders.Texts(), here.Texts(), there.Texts()));
        Assert.Equal(["a", "b"], ledger.Bodies());
        Assert.Equal("berlin", there.Peek().SourceMachine);
    }

    /// <summary>Each machine has a queue of each name, so a wrong translation would reach the other one.</summary>
    private static void Reply()
    {
        var work = Arrived(@"berlin\private$\work", "1", "2", "3", "4");
        MessageQueue[] requests = [Create(@"berlin\private$\requests"), Create(@".\private$\requests")];
        MessageQueue[] answers = [Create(@"berlin\private$\answers"), Create(@".\private$\answers")];
        foreach (var (to, back) in from to in requests from back in answers select (to, back))
        {
            using var transaction = new MessageQueueTransaction();
            transaction.Begin();
            var text = work.Receive(Long, transaction).Body!;
            to.Send(new Message(text) { ResponseQueue = back }, transaction);
            transaction.Commit();
            transaction.Begin();
            var response = to.Receive(Long, transaction).ResponseQueue!;
            Assert.Equal(back.FormatName, response.FormatName);
            response.Send(text, transaction);
            transaction.Commit();
            Assert.Equal(text, back.Receive(Long).Body);
        }
    }

    /// <summary>Berlin's administrator must not choose the key of a message that only passes through berlin.</summary>
    private static void Encrypt(TestServer plant, TestServer berlin)
    {
        var (hours, payroll) = (Arrived(@"berlin\private$\hours", "a"), Create(@".\private$\payroll"));
        Wait(berlin.Client.SendAsync("payroll@plant", "creates the outgoing queue"));
        payroll.Receive(Long);
        HandfastSettings.DecryptionKeys = [NewRecipient(plant, "payroll")];
        NewRecipient(berlin, "payroll@plant");
        using (var scope = new TransactionScope())
        {
            payroll.Send(new Message(hours.Receive(Long, Automatic).Body!) { UseEncryption = true }, Automatic);
            scope.Complete();
        }
        Assert.Equal(HandfastSettings.DecryptionKeys[0].PublicKey.Id, payroll.Stored().EncryptedFor);
        Assert.Equal("a", payroll.Receive(Long).Body);

        static PrivateKey NewRecipient(TestServer server, string queue)
        {
            var key = PrivateKey.Generate();
            var settings = new Dictionary<string, string> { ["recipient"] = key.PublicKey.ToBase64() };
            Blocking.Run(() => server.Client.SetQueueAsync(queue, settings));
            return key;
        }
    }

    private static void UseOneServerForATransaction(TestServer plant, TestServer berlin)
    {
        var (here, there) = (Create(@".\private$\jobs", "a", "b"), Arrived(@"berlin\private$\jobs", "c", "d"));
        HandfastSettings.Machines["alias"] = (berlin.Url, null);
        HandfastSettings.Machines["plant"] = (plant.Url, null);
        foreach (var (first, same, other) in new[] { (here, "plant", there), (there, "alias", here) })
        {
            using var scope = new TransactionScope();
            first.Receive(Automatic);
            var refusal = Fails(UnsupportedOperation, () => other.Receive(Automatic));
            Assert.Contains("standalone coordinator", refusal.Message);
            Open($@"{same}\private$\jobs").Receive(Automatic);
            var token = Ambient.Export();
            using (var dependent = new TransactionScope(TransactionScopeOption.RequiresNew))
            {
                Ambient.JoinTransaction(token, same);
                first.Send(same, Automatic);
                dependent.Complete();
            }
            scope.Complete();
        }
        Assert.Equal(("plant", "alias"), (here.Texts(), there.Texts()));

        // Both servers have the same --name, and the program calls the other one alias.
        (HandfastSettings.Client.Server.Name, HandfastSettings.Machines["berlin"]) = ("berlin", null);
        var jobs = Open(@"alias\private$\jobs");
        foreach (var own in new[] { here, Open(@"berlin\private$\jobs") })
        {
            Assert.Contains("--name", Fails(UnsupportedOperation, () => jobs.Move(jobs.Peek().LookupId, own)).Message);
        }
    }

    private static MessageQueue Open(string path) => new(path) { Formatter = Strings() };

    private static MessageQueue Arrived(string path, params string[] texts)
    {
        var queue = Create(path, texts);
        Eventually(() => queue.GetCount() == texts.Length);
        return queue;
    }
}
