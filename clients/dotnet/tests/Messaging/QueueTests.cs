using System.Net;
using Handfast.Tests;
using static Handfast.Messaging.MessageQueueErrorCode;
using static Handfast.Messaging.Tests.Msmq;

namespace Handfast.Messaging.Tests;

/// <summary>Paths, the administration of queues, and other machines.</summary>
internal static class QueueTests
{
    [Test]
    public static void AQueueIsCreatedListedPurgedAndDeleted()
    {
        const string Path = @".\Private$\Created";
        Use(TestServer.Shared);
        Assert.True(!MessageQueue.Exists(Path));
        Fails(QueueNotFound, () => new MessageQueue(Path).Send("lost"));
        Fails(QueueNotFound, () => _ = new MessageQueue(Path).Transactional);
        Fails(QueueNotFound, () => _ = new MessageQueue(Path).FormatName);
        var queue = Create(Path, "a");
        Fails(QueueExists, () => MessageQueue.Create(Path));
        Assert.True(MessageQueue.Exists(Path) && queue is { Transactional: true, CanRead: true, CanWrite: true });
        Assert.Equal((Path, ".", @"Private$\Created"), (queue.Path, queue.MachineName, queue.QueueName));
        var defaultName = Dns.GetHostName().Split('.')[0].ToLowerInvariant();
        Assert.Equal($@"DIRECT=OS:{defaultName}\private$\Created", queue.FormatName);

        var listed = MessageQueue.GetPrivateQueuesByMachine(Environment.MachineName);
        Assert.Equal(1, new MessageQueue(listed.Single(each => each.QueueName == @"private$\Created").Path).GetCount());
        queue.UseJournalQueue = true;
        queue.Receive();
        queue.Send("b");
        queue.Purge();
        Assert.Equal(0, queue.GetCount());
        MessageQueue.Delete(Path);
        Assert.True(!MessageQueue.Exists(Path) && !queue.CanRead && !queue.CanWrite);
        Fails(QueueNotFound, () => MessageQueue.Delete(Path));
        Fails(QueueDeleted, () => queue.Receive());
        Fails(QueueNotFound, () => new MessageQueue(Path).Receive());
    }

    [Test]
    public static void EachFormOfANameReachesItsQueueOrIsRefused()
    {
        var (queue, audit) = (NewQueue(), NewQueue());
        var name = queue.Name();
        string[] paths =
        [
            name, $@".\{name}", $@"localhost\private$\{name}", $@"FormatName:DIRECT=TCP:127.0.0.1\private$\{name}",
            $"FormatName:DIRECT=HTTP://localhost/msmq/private$/{name}", "FormatName:" + queue.FormatName,
            $"FormatName:{queue.FormatName},{audit.FormatName}",
        ];
        Array.ForEach(paths, path => new MessageQueue(path).Send("a"));
        new MessageQueue { MachineName = ".", QueueName = $@"private$\{name}" }.Send("a");
        Assert.Equal((paths.Length + 1, 1), (queue.GetCount(), audit.GetCount()));

        Fails(UnsupportedFormatNameOperation, () => new MessageQueue(paths[^1]).Receive());
        Refused(UnsupportedFormatNameOperation, "FormatName:MULTICAST=234.1.1.1:8001");
        Refused(UnsupportedFormatNameOperation, queue.Path + ";XACTONLY");
        Refused(IllegalFormatName, "FormatName:DIRECT=OS:nothing");
        Refused(IllegalQueuePathName, @".\private$\");
        Refused(IllegalQueuePathName, "");
        Assert.Contains("remote add", Refused(QueueNotFound, @"berlin\private$\orders").Message);

        static Exception Refused(MessageQueueErrorCode code, string path) =>
            Fails(code, () => new MessageQueue(path).Send("a"));
    }

    [Test]
    public static void ALabelNamesTheOnePublicQueueThatHasIt()
    {
        const string Label = @"North, East\West";
        NewQueue().Label = Label;
        var byLabel = new MessageQueue("LABEL:" + Label) { Formatter = Strings() };
        Assert.True(!MessageQueue.Exists(byLabel.Path));
        Assert.Throws<InvalidOperationException>(() => byLabel.Send("lost"));
        Assert.Throws<ArgumentException>(() => MessageQueue.Create(byLabel.Path));
        var (first, second) = (Create(@".\labelled", "a"), Create(@".\labelled-too", "b"));
        first.Label = Label;
        Assert.True(MessageQueue.Exists(byLabel.Path));
        Assert.Equal(("labelled", first.FormatName), (byLabel.QueueName, byLabel.FormatName));
        second.Label = Label;
        byLabel.Send("c");
        Assert.Equal("a c", byLabel.Texts());
        byLabel.Close();
        Assert.Contains("2 queues", Assert.Throws<InvalidOperationException>(() => byLabel.Peek()).Message);
    }

    [Test]
    public static void PropertiesAreTheQueuesSettings()
    {
        var (queue, category) = (NewQueue(), Guid.NewGuid());
        Assert.Equal(
            ("", Guid.Empty, MessageQueue.InfiniteQueueSize, false, EncryptionRequired.Optional),
            (queue.Label, queue.Category, queue.MaximumQueueSize, queue.UseJournalQueue, queue.EncryptionRequired));
        (queue.Label, queue.Category, queue.BasePriority) = ("label", category, -3);
        (queue.MaximumQueueSize, queue.MaximumJournalSize) = (1, MessageQueue.InfiniteQueueSize);
        queue.UseJournalQueue = true;
        var again = new MessageQueue(queue.Path);
        Assert.Equal(
            ("label", category, (short)-3, 1L, MessageQueue.InfiniteQueueSize, true, queue.Id),
            (again.Label, again.Category, again.BasePriority, again.MaximumQueueSize, again.MaximumJournalSize,
                again.UseJournalQueue, again.Id));
        Assert.True(again.CreateTime <= again.LastModifyTime && again.CreateTime.Year > 2000);
        queue.Send(new string('x', 800));
        Fails(InsufficientResources, () => queue.Send(new string('x', 800)));
        Assert.True(queue.CanWrite);
        Assert.Contains("topic", Fails(UnsupportedOperation, () => queue.MulticastAddress = "234.1.1.1:8001").Message);
    }

    [Test]
    public static void TheAccessModeLimitsAnObject()
    {
        var path = NewQueue("a").Path;
        Fails(AccessDenied, () => new MessageQueue(path, QueueAccessMode.Send).Peek());
        Fails(AccessDenied, () => new MessageQueue(path, QueueAccessMode.Peek).Receive());
        Fails(AccessDenied, () => new MessageQueue(path, QueueAccessMode.Receive).Send("b"));
        Assert.True(new MessageQueue(path, QueueAccessMode.Peek) is { CanRead: true, CanWrite: false });
    }

    [Test]
    public static void AServerThatIsAwayIsServiceNotAvailable()
    {
        MessageQueue queue;
        IAsyncResult pending;
        using (var server = new TestServer())
        {
            Use(server);
            HandfastSettings.AllowExpress = true;
            queue = Create(@".\private$\orders", "express");
            Assert.Equal("express", queue.Receive(Long).Body);
            pending = queue.BeginReceive();
            queue.AwaitReceives(1);
        }
        Fails(ServiceNotAvailable, () => queue.EndReceive(pending));
        Fails(ServiceNotAvailable, () => queue.BeginReceive());
        // An express send reports the loss of its predecessors' connection, and does not try a new one.
        Assert.Contains("was lost", Fails(ServiceNotAvailable, () => queue.Send("a")).Message);
        Fails(ServiceNotAvailable, () => queue.Send("a", MessageQueueTransactionType.Single));
    }

    [Test]
    public static void AMessageToARemoteIsJournaledExpiresOrGetsItsReply()
    {
        using TestServer plant = new("--name", "plant"), berlin = new("--name", "berlin");
        Blocking.Run(() => berlin.Client.CreateQueueAsync("orders"));
        plant.Run("remote", "add", "berlin", berlin.Url);
        Use(plant);
        var (orders, answers) = (new MessageQueue(@"berlin\private$\orders"), Create(@"plant\private$\answers"));
        var request = new Message("a") { ResponseQueue = new(@".\private$\answers"), UseJournalQueue = true };
        orders.Send(request);
        using (var transaction = new MessageQueueTransaction())
        {
            transaction.Begin();
            orders.Send("x", transaction);
            orders.Send("y", transaction);
            transaction.Commit();
        }
        Assert.Equal(@"DIRECT=OS:plant\private$\answers", request.ResponseQueue.FormatName);
        Create(@".\private$\listed").Close();
        var listed = MessageQueue.GetPrivateQueuesByMachine(".").Single(each => each.Name() == "listed");
        Assert.Equal((@"FormatName:DIRECT=OS:plant\private$\listed", "plant"), (listed.Path, listed.MachineName));
        MessageQueue.Delete(listed.Path);
        Assert.Equal(
            request.Id, new MessageQueue(orders.Path + ";JOURNAL", QueueAccessMode.PeekAndAdmin).Peek(Long).Id);
        Assert.Equal(@"private$\answers", MessageQueue.GetPrivateQueuesByMachine("plant").Single().QueueName);
        Fails(UnsupportedOperation, () => MessageQueue.GetPrivateQueuesByMachine("berlin"));

        Use(berlin);
        var arrived = new MessageQueue(orders.Path).Receive(Long);
        Assert.Equal(@"DIRECT=OS:plant\private$\answers", arrived.ResponseQueue!.FormatName);
        arrived.ResponseQueue.Send(new Message("b") { CorrelationId = arrived.Id });
        var atBerlin = new MessageQueue(orders.Path) { Formatter = Strings() };
        Eventually(() => atBerlin.GetCount() == 2);
        Assert.Equal(("[x y]", atBerlin.Peek().Id), (atBerlin.Transactions(), atBerlin.Peek().TransactionId));

        Use(plant);
        Assert.Equal("b", answers.ReceiveByCorrelationId(request.Id, Long).Body);
        plant.Run("remote", "pause", "berlin");
        orders.Send(new Message("c") { TimeToReachQueue = Short, UseDeadLetterQueue = true });
        Assert.Equal(Acknowledgment.ReachQueueTimeout, new MessageQueue(@".\Deadletter$").Receive(Long).Acknowledgment);
    }

    [Test]
    public static void PublicQueuesAreFoundWithoutADirectory()
    {
        Use(TestServer.Shared);
        var (queue, category) = (Create(@".\published"), Guid.NewGuid());
        (queue.Label, queue.Category) = ("Published orders", category);
        NewQueue().Label = "Published orders";
        Assert.Equal("published", MessageQueue.GetPublicQueuesByLabel("Published orders").Single().QueueName);
        Assert.Equal(queue.FormatName, MessageQueue.GetPublicQueuesByCategory(category).Single().FormatName);
        Assert.Equal(0, MessageQueue.GetPublicQueuesByLabel("Published").Length);
        Assert.Equal(MessageQueue.GetPublicQueues().Length, MessageQueue.GetPublicQueues(null).Length);
        var criteria = new MessageQueueCriteria { Category = category, CreatedAfter = queue.CreateTime.AddHours(1) };
        using var queues = MessageQueue.GetMessageQueueEnumerator(criteria);
        Assert.True(!queues.MoveNext());
        criteria.CreatedAfter = queue.CreateTime.AddHours(-1);
        queues.Reset();
        Assert.True(queues.MoveNext() && queues.Current.Id == queue.Id && !queues.MoveNext());
        Fails(MachineNotFound, () => MessageQueue.GetMachineId("berlin"));
    }

    [Test]
    public static void AFormatNameHasTheNameInTheDirectoryIfTheServerReportsNone()
    {
        using TestServer hub = new("--name", "hub");
        hub.Run("directory", "create", "acme", "--site", "plant");
        Use(hub);
        var orders = Create(@".\private$\orders");
        HandfastSettings.Client.Server.Name = "";
        Assert.Equal(@"DIRECT=OS:hub\private$\orders", orders.FormatName);
        Assert.Equal("", HandfastSettings.Client.Server.Name);
        new MessageQueue("FormatName:" + orders.FormatName).Send("a");
        Assert.Equal("a", orders.Texts());
    }

    [Test]
    public static void ADirectoryHasThePublicQueuesOfOtherMachinesAndTracesMessages()
    {
        using TestServer hub = new("--name", "hub"), shop = new("--name", "shop");
        hub.Run("directory", "create", "acme", "--site", "plant");
        shop.Run("directory", "join", hub.Url, "--site", "plant");
        Use(shop);
        var (orders, shopId) = (Create(@".\orders"), MessageQueue.GetMachineId("."));
        (orders.BasePriority, orders.Label) = (-2, "Orders");

        Use(hub);
        Eventually(() => MessageQueue.GetPublicQueuesByLabel("Orders").Length > 0);
        var found = MessageQueue.GetPublicQueuesByMachine("SHOP").Single();
        Assert.Equal((@"shop\orders", "Orders", (short)-2), (found.Path, found.Label, found.BasePriority));
        Assert.True(MessageQueue.Exists(@"shop\orders") && !MessageQueue.Exists(@"shop\missing"));
        Assert.Equal(shopId, MessageQueue.GetMachineId("shop"));
        Fails(UnsupportedOperation, () => MessageQueue.GetPublicQueues(new() { CreatedBefore = DateTime.Now }));
        var reports = Create(HandfastSettings.ReportQueue = @".\private$\reports");
        var message = new Message("a") { UseTracing = true };
        found.Send(message);
        Assert.Contains("shop", reports.ReceiveByCorrelationId(message.Id, Long).Label);

        Use(shop);
        Assert.Equal(@"DIRECT=OS:shop\private$\orders", orders.FormatName);
        Assert.Equal("hub", new MessageQueue("FormatName:" + orders.FormatName).Receive(Long).SourceMachine);
    }
}
