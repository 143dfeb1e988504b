using System.Text;
using Handfast.Tests;
using static Handfast.Messaging.MessageQueueErrorCode;
using static Handfast.Messaging.Tests.Msmq;

namespace Handfast.Messaging.Tests;

/// <summary>A message with members of several types, as programs send them.</summary>
public sealed class Order
{
    public int Id { get; set; }

    public string Note { get; set; } = "";
}

/// <summary>Bodies, formatters and the properties of messages.</summary>
internal static class MessageTests
{
    [Test]
    public static void ARoundTripKeepsEveryProperty()
    {
        var (queue, other, onward) = (NewQueue(), NewQueue(), NewQueue());
        queue.MessageReadPropertyFilter.SetAll();
        var sent = new Message("text")
        {
            Label = "größe",
            AppSpecific = -7,
            BodyType = 5,
            Extension = [0, 255],
            Priority = MessagePriority.High,
            CorrelationId = @"0f8fad5b-d9cb-469f-a165-70867728950e\5000000000",
            ResponseQueue = other,
            AdministrationQueue = other,
            AcknowledgeType = AcknowledgeTypes.NotAcknowledgeReachQueue,
            TimeToBeReceived = TimeSpan.FromHours(2),
            TimeToReachQueue = TimeSpan.FromHours(1),
            UseDeadLetterQueue = true,
            UseJournalQueue = true,
            Headers = { ["region"] = [1] },
        };
        queue.Send(sent);
        Assert.Equal("0f8fad5bd9cb469fa16570867728950e-5000000000", Bytes.Text(queue.Stored().CorrelationId));
        Assert.Equal("-7", Bytes.Text(queue.Stored().Headers["msmq.app"]));
        Assert.Equal(sent.Id, $@"{MessageQueue.GetMachineId(".")}\{queue.Stored().Id.Split('-')[1]}");

        var first = queue.Receive();
        Assert.Equal((sent.Id, queue.FormatName), (first.Id, first.DestinationQueue.FormatName));
        Assert.Equal(DateTimeKind.Local, first.SentTime.Kind);
        onward.Send(first);
        Assert.True(first.Id != sent.Id);
        Assert.Equal(Describe(sent), Describe(onward.Receive()));

        static string Describe(Message it) => string.Join(
            '|', it.Body, it.Label, it.AppSpecific, it.BodyType, Bytes.Hex(it.Extension), it.Priority, it.CorrelationId,
            it.ResponseQueue?.FormatName, it.AdministrationQueue?.FormatName, it.AcknowledgeType, it.TimeToBeReceived,
            it.TimeToReachQueue, it.UseDeadLetterQueue, it.UseJournalQueue, string.Join(',', it.Headers.Keys));
    }

    [Test]
    public static void AMessageIsSentOnWithThePriorityAndTimeLimitsThatWereSelectedOrSet()
    {
        var (queue, errors, hour) = (NewQueue(), NewQueue(), TimeSpan.FromHours(1));
        queue.Send(new Message("a")
        {
            Priority = MessagePriority.High,
            TimeToBeReceived = hour,
            TimeToReachQueue = hour,
            CorrelationId = "kept",
        });
        var message = queue.Receive();
        Assert.Equal((MessagePriority.High, hour), (message.Priority, message.TimeToBeReceived));
        errors.Send(message);
        var moved = errors.Receive();
        Assert.Equal(
            (MessagePriority.Normal, Message.InfiniteTimeout, Message.InfiniteTimeout, "kept"),
            (moved.Priority, moved.TimeToBeReceived, moved.TimeToReachQueue, moved.CorrelationId));
        message.Priority = message.Priority;
        errors.Send(message);
        Assert.Equal(MessagePriority.High, errors.Receive().Priority);
    }

    [Test]
    public static void AMessageWhoseAdministrationQueueIsGoneIsSentOnOnlyWithoutAcknowledgments()
    {
        var (queue, acks, errors) = (NewQueue(), NewQueue(), NewQueue());
        var sent = new Message("a") { AcknowledgeType = AcknowledgeTypes.NegativeReceive, AdministrationQueue = acks };
        queue.Send(sent);
        MessageQueue.Delete(acks.Path);
        using var transaction = new MessageQueueTransaction();
        transaction.Begin();
        var received = queue.Receive(transaction);
        Fails(QueueNotFound, () => errors.Send(received, transaction));
        received.AcknowledgeType = AcknowledgeTypes.None;
        errors.Send(received, transaction);
        transaction.Commit();
        var moved = errors.Receive();
        Assert.Equal((AcknowledgeTypes.None, acks.Name()), (moved.AcknowledgeType, moved.AdministrationQueue?.Name()));
    }

    [Test]
    public static void AJournaledMessageThatAskedForAcknowledgmentsCanBeSentAgain()
    {
        var queue = NewQueue();
        queue.UseJournalQueue = true;
        queue.DefaultPropertiesToSend.AcknowledgeType = AcknowledgeTypes.NegativeReceive;
        queue.DefaultPropertiesToSend.AdministrationQueue = queue;
        queue.Send("a");
        queue.Receive();
        queue.Send(new MessageQueue(queue.Path + ";JOURNAL").Receive(Long));
        Assert.Equal("a", queue.Texts());
    }

    [Test]
    public static void ANewMessageHasAnIdOfZerosAndNoFormatterAndALabelNeedsNoBody()
    {
        var (queue, message) = (NewQueue(), new Message("a"));
        Assert.Equal(($@"{Guid.Empty}\0", null), (message.Id, (IMessageFormatter?)message.Formatter));
        Assert.Equal(("", HashAlgorithm.Sha512), (message.TransactionId, message.HashAlgorithm));
        Assert.Throws<InvalidOperationException>(() => _ = message.Acknowledgment);
        Assert.Throws<InvalidOperationException>(() => _ = message.MessageType);
        Assert.Throws<InvalidOperationException>(() => _ = message.SenderVersion);
        queue.Send(null!, "only a label");
        Assert.True(queue.Receive() is { Label: "only a label", BodyStream.Length: 0 });
    }

    [Test]
    public static void XmlIsReadBehindAPrefixOrFromTheStart()
    {
        foreach (var (text, position) in new[] { ("v2:<string>a</string>", 3), ("<string>a</string>", 5) })
        {
            var message = new Message { BodyStream = new MemoryStream(Bytes.Of(text)) { Position = position } };
            Assert.True(Strings().CanRead(message));
            Assert.Equal("a", Strings().Read(message));
        }
    }

    [Test]
    public static void AllPropertiesCanBeReadWhateverTheFilterSays()
    {
        var queue = NewQueue("a");
        Assert.True(queue.MessageReadPropertyFilter is { Body: true, Priority: false, DefaultBodySize: 1024 });
        queue.MessageReadPropertyFilter.ClearAll();
        Assert.Equal(0, queue.Stored().Headers.Count);
        var message = queue.Receive();
        var empty = typeof(Message).GetProperties().Where(property => property.GetValue(message) is null);
        Assert.Equal(
            "AdministrationQueue Container ResponseQueue SecurityContext Site TransactionStatusQueue",
            string.Join(' ', empty.Select(property => property.Name).Order()));
        Assert.Equal(("", Message.InfiniteTimeout), (message.CorrelationId, message.TimeToBeReceived));
        Assert.Throws<InvalidOperationException>(() => _ = new Message().ArrivedTime);
    }

    [Test]
    public static void DefaultPropertiesApplyToObjectsAndNotToMessages()
    {
        var queue = NewQueue();
        queue.DefaultPropertiesToSend.Label = "default";
        queue.DefaultPropertiesToSend.Priority = MessagePriority.Highest;
        queue.Send(new Message("a"));
        queue.Send("b", "own");
        queue.Send("c");
        Assert.Equal("b:own c:default a:", string.Join(' ', queue.GetAllMessages().Select(m => $"{m.Body}:{m.Label}")));
    }

    [Test]
    public static void XmlIsReadAsATargetTypeOrAsATypeThatWasWritten()
    {
        using var queue = new MessageQueue(NewQueue().Path);
        queue.Send(new Order { Id = 3, Note = "a\r\nb <é>" });
        Assert.True(queue.Stored().Text.StartsWith("<?xml version=\"1.0\"?>", StringComparison.Ordinal));
        Assert.Equal("a\r\nb <é>", ((Order)queue.Peek().Body!).Note);

        var message = new MessageQueue(queue.Path).Receive();
        Assert.Contains("TargetTypes", Assert.Throws<InvalidOperationException>(() => _ = message.Body).Message);
        message.Formatter = Strings();
        Assert.True(!message.Formatter.CanRead(message));
        Assert.Contains("<Order>", Assert.Throws<InvalidOperationException>(() => _ = message.Body).Message);
        message.Formatter = new XmlMessageFormatter(["System.String", typeof(Order).AssemblyQualifiedName!]);
        Assert.Equal(3, ((Order)message.Body!).Id);

        message.BodyStream = new MemoryStream(Bytes.Of("<!DOCTYPE string [<!ENTITY a 'b'>]><string>&a;</string>"));
        Assert.True(!message.Formatter.CanRead(message));
    }

    [Test]
    public static void AStreamIsSentWholeAndCanBeWrittenInPlace()
    {
        var queue = NewQueue();
        var large = new byte[600_000];
        Random.Shared.NextBytes(large);
        queue.Send(new Message { BodyStream = new MemoryStream(large) { Position = 5 } });
        var written = new Message();
        using (var writer = new StreamWriter(written.BodyStream))
        {
            writer.Write("plain");
        }
        queue.Send(written);
        queue.Send(new Message());
        Assert.True(queue.Peek().BodyBytes().SequenceEqual(large) && queue.Receive().BodyBytes().SequenceEqual(large));
        Assert.Equal("plain", new StreamReader(queue.Receive().BodyStream).ReadToEnd());
        Assert.Equal(null, queue.Receive().Body);
    }

    [Test]
    public static void ActiveXBodiesAreVariants()
    {
        var queue = NewQueue();
        queue.Formatter = new ActiveXMessageFormatter();
        queue.Send("é");
        Assert.Equal(("e900", 31), (Bytes.Hex(queue.Stored().Body), queue.Receive().BodyType));
        queue.Send(258);
        Assert.Equal(("02010000", 3), (Bytes.Hex(queue.Stored().Body), queue.Receive().BodyType));
        object[] values =
        [
            "", true, (byte)1, (short)-2, (ushort)3, 4u, -5L, 6UL, 1.5f, 2.5, 12.34m, new DateTime(2026, 1, 2, 3, 4, 5),
            Guid.NewGuid(),
        ];
        foreach (var value in values)
        {
            var message = new Message();
            queue.Formatter.Write(message, value);
            Assert.Equal(value, queue.Formatter.Read(message));
        }
        var text = new Message { BodyStream = new MemoryStream(Encoding.Unicode.GetBytes("com")), BodyType = 8 };
        Assert.Equal("com", queue.Formatter.Read(text));
        text.BodyType = 20;
        Assert.Throws<InvalidOperationException>(() => queue.Formatter.Read(text));
        Assert.Throws<InvalidOperationException>(() => queue.Send(new Order()));
    }

    [Test]
    public static void ActiveXWritesTicksAndUtf16AndAlsoReadsDaysAndAscii()
    {
        var (formatter, message) = (new ActiveXMessageFormatter(), new Message());
        foreach (var time in new DateTime[] { new(2026, 3, 4, 5, 6, 7), new(1850, 1, 1), new(1899, 12, 30, 0, 0, 1) })
        {
            formatter.Write(message, time);
            Assert.Equal(BitConverter.GetBytes(time.Ticks), message.BodyBytes());
            Assert.Equal(time, formatter.Read(message));
            message.BodyStream = new MemoryStream(BitConverter.GetBytes(time.ToOADate()));
            Assert.Equal(time, formatter.Read(message));
        }
        formatter.Write(message, "Müller".ToCharArray());
        Assert.Equal("Müller", formatter.Read(message));
        Assert.Equal("old", formatter.Read(new() { BodyType = 30, BodyStream = new MemoryStream(Bytes.Of("old")) }));
    }

    [Test]
    public static void ACarriageReturnSurvivesAParserThatNormalizesLineEnds()
    {
        const string Text = "\ra\r\nb\r";
        var queue = NewQueue(Text);
        Assert.Equal(Text, System.Xml.Linq.XElement.Parse(queue.Stored().Text).Value);
        Assert.Equal(Text, queue.Receive().Body);
    }

    [Test]
    public static void AcknowledgmentsHaveTheirClassAndTheMessagesId()
    {
        var (queue, acks) = (NewQueue(), NewQueue());
        var message = new Message("a") { AcknowledgeType = AcknowledgeTypes.PositiveArrival };
        Fails(InsufficientProperties, () => queue.Send(message));
        message.AdministrationQueue = acks;
        message.AcknowledgeType |= AcknowledgeTypes.FullReceive;
        queue.Send(message);
        queue.Receive();
        Assert.Equal(Acknowledgment.ReachQueue, acks.ReceiveByCorrelationId(message.Id, Long).Acknowledgment);
        var second = acks.ReceiveByCorrelationId(message.Id, Long);
        Assert.Equal((Acknowledgment.Receive, MessageType.Acknowledgment), (second.Acknowledgment, second.MessageType));

        message.AcknowledgeType = AcknowledgeTypes.NegativeReceive;
        queue.Send(message);
        queue.Purge();
        Assert.Equal(Acknowledgment.QueuePurged, acks.Receive(Long).Acknowledgment);
    }

    [Test]
    public static void ANegativeAcknowledgmentHasWhatIsNeededToSendTheMessageAgain()
    {
        var (queue, other, acks) = (NewQueue(), NewQueue(), NewQueue());
        var sent = new Message("lamps", acks.Formatter = new BinaryMessageFormatter())
        {
            Label = "order 17",
            AppSpecific = 7,
            Extension = [1, 2],
            Priority = MessagePriority.High,
            AcknowledgeType = AcknowledgeTypes.NegativeReceive,
            AdministrationQueue = acks,
        };
        new MessageQueue($"FormatName:{queue.FormatName},{other.FormatName}").Send(sent);
        Assert.Equal(0, queue.Peek().Headers.Count);
        foreach (var destination in new[] { queue, other })
        {
            destination.Purge();
            var ack = acks.Receive(Long);
            Assert.Equal(
                ("lamps", 768, "order 17", 7, "0102", MessagePriority.High),
                ((string?)ack.Body, ack.BodyType, ack.Label, ack.AppSpecific, Bytes.Hex(ack.Extension), ack.Priority));
            Assert.True(ack is { AcknowledgeType: AcknowledgeTypes.None, AdministrationQueue: null });
            ack.ResponseQueue!.Send(ack);
            Assert.True(destination.Receive(Long) is { Label: "order 17", MessageType: MessageType.Normal });
        }

        sent.Extension = new byte[32_700];
        queue.Send(sent);
        queue.Purge();
        Assert.True(acks.Receive(Long) is { Label: "QueuePurged", Extension.Length: 32_700, ResponseQueue: null });
    }

    [Test]
    public static void AMessageThatIsSentAgainFromItsAcknowledgmentKeepsItsKey()
    {
        var (source, queue, acks) = (NewQueue(), NewQueue(), NewQueue());
        Wait(HandfastSettings.Client.SendAsync(source.Name(), new OutgoingMessage("a") { Key = "customer-7" }));
        var keyed = source.Receive(Long);
        (keyed.AcknowledgeType, keyed.AdministrationQueue) = (AcknowledgeTypes.PositiveReceive, acks);
        Assert.Equal(("customer-7", false), Send(keyed));
        keyed.AcknowledgeType = AcknowledgeTypes.NegativeReceive;
        Assert.Equal(("customer-7", true), Send(keyed));
        Assert.Equal(("customer-7", false), Send(acks.Receive(Long)));

        var plain = new Message("b") { AcknowledgeType = AcknowledgeTypes.NegativeReceive, AdministrationQueue = acks };
        Assert.Equal((null, false), Send(plain));
        Assert.Equal((null, false), Send(acks.Receive(Long)));
        plain.Headers["msmq.key"] = new byte[Check.KeyBytesMax + 1];
        Assert.Equal((null, true), Send(plain));
        Assert.Equal((null, false), Send(acks.Receive(Long)));

        (string? Key, bool HasHeader) Send(Message message)
        {
            queue.Send(message);
            var stored = queue.Stored();
            queue.Purge();
            return (stored.Key, stored.Headers.ContainsKey("msmq.key"));
        }
    }

    [Test]
    public static void AnAcknowledgmentHasAnIdOfItsOwnAndTheBodyOnlyIfTheSenderAsks()
    {
        var (queue, acks) = (NewQueue(), NewQueue());
        var message = new OutgoingMessage("a") { AcknowledgeBody = true, Headers = { ["msmq.id"] = Bytes.Of("old") } };
        Assert.Throws<ArgumentException>(() => Send());
        (message.Acknowledge, message.AcknowledgeTo) = (Acknowledge.Failures, acks.Name());
        Send();
        Assert.True(queue.Stored().AcknowledgeBody);
        message.AcknowledgeBody = false;
        Send();
        queue.Purge();
        Assert.Equal(("a", MessageId.ToMsmq(acks.Stored().Id)), (acks.Stored().Text, acks.Receive(Long).Id));
        Assert.Equal("", acks.Stored().Text);

        void Send() => Wait(HandfastSettings.Client.SendAsync(queue.Name(), message));
    }

    [Test]
    public static void AnExpiredMessageIsADeadLetterOnlyIfItAsks()
    {
        var (queue, acks) = (NewQueue(), NewQueue());
        using var deadLetters = new MessageQueue(@".\XactDeadletter$") { Formatter = Strings() };
        var dropped = new Message("dropped")
        {
            TimeToBeReceived = TimeSpan.Zero,
            AcknowledgeType = AcknowledgeTypes.NegativeReceive,
            AdministrationQueue = acks,
        };
        var kept = new Message("kept") { TimeToBeReceived = Short, UseDeadLetterQueue = true };
        queue.Send(dropped);
        queue.Send(kept);
        Assert.Equal(Acknowledgment.ReceiveTimeout, acks.Receive(Long).Acknowledgment);
        var dead = deadLetters.ReceiveById(kept.Id, Long);
        Assert.Equal((Acknowledgment.ReceiveTimeout, "kept"), (dead.Acknowledgment, (string?)dead.Body));
        Assert.Equal(queue.FormatName, dead.DestinationQueue.FormatName);
        Assert.Throws<InvalidOperationException>(() => deadLetters.PeekById(dropped.Id));
    }

    [Test]
    public static void AMessageFromMsmqKeepsItsIdAndOtherCorrelationIdsStayText()
    {
        const string Id = @"0f8fad5b-d9cb-469f-a165-70867728950e\17";
        var queue = NewQueue("a");
        var bridged = new OutgoingMessage("b") { CorrelationId = Bytes.Of("order-17") };
        bridged.Headers["msmq.id"] = Bytes.Of(Id);
        Wait(HandfastSettings.Client.SendAsync(queue.Name(), bridged));
        Assert.Equal(Id, queue.PeekByCorrelationId("order-17").Id);
        Assert.Equal("order-17", queue.ReceiveById(Id).CorrelationId);
    }

    [Test]
    public static void BadValuesAreRefusedAndNothingIsSent()
    {
        var queue = NewQueue();
        Assert.Throws<ArgumentNullException>(() => queue.Send(null!));
        Assert.Throws<ArgumentException>(() => new Message().TimeToBeReceived = TimeSpan.FromSeconds(-1));
        Assert.Throws<ArgumentException>(() => queue.Receive(TimeSpan.MaxValue));
        Fails(InvalidParameter, () => queue.Send("a", new string('x', 250)));
        var large = new Message { BodyStream = new MemoryStream(new byte[5 << 20]) };
        Fails(InsufficientResources, () => queue.Send(large));
        Fails(UnsupportedOperation, () => queue.Send(new Message { SenderCertificate = [1] }));
        Assert.Equal(0, queue.GetCount());
    }
}
