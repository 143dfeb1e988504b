using System.Globalization;

namespace Handfast.Messaging;

// How the properties are sent. Those that Handfast has no field for are headers, which are left out for defaults.
public partial class Message
{
    private const string AppHeader = "msmq.app";
    private const string BodyTypeHeader = "msmq.body-type";
    private const string ExtensionHeader = "msmq.extension";
    private const string AcknowledgeHeader = "msmq.acknowledge";
    private const string AdministrationHeader = "msmq.administration-queue";
    private const string LabelHeader = "msmq.label";
    private const string PriorityHeader = "msmq.priority";
    private const string DestinationHeader = "msmq.destination";
    private const string KeyHeader = "msmq.key";

    /// <summary>Above this size, the headers of a message may have no room for those of its acknowledgment.</summary>
    private const int CrowdedBytes = 28 << 10;

    internal void SetId(string handfastId) => Id = MessageId.ToMsmq(handfastId);

    /// <summary>Names all queues as the server does from which the message leaves.</summary>
    internal OutgoingMessage ToOutgoing(Machine from, QueuePath destination)
    {
        if (DigitalSignature.Length + DestinationSymmetricKey.Length + SenderCertificate.Length > 0)
        {
            throw Errors.Unsupported("Handfast takes no certificate, signature or symmetric key with a message; "
                + "set HandfastSettings.SigningKey, and UseAuthentication or UseEncryption");
        }
        var leaves = IsRemote(from.ToServer(destination.Destination));
        var acknowledge = EventsOf(AcknowledgeType);
        var message = new OutgoingMessage(Serialize())
        {
            Label = Label,
            CorrelationId = correlationId,
            Priority = (int)(priority ?? MessagePriority.Normal),
            Key = received is null ? null : KeyOf(received),
            ResponseQueue = ResponseQueue is null ? null : from.ToServer(ResponseQueue.Location.Name),
            TimeToBeReceived = LimitOf(timeToBeReceived),
            TimeToReachQueue = LimitOf(timeToReachQueue),
            DropExpired = !UseDeadLetterQueue,
            DeadLetterAtSource = UseDeadLetterQueue,
            Journal = UseJournalQueue,
            Acknowledge = acknowledge,
            AcknowledgeTo = acknowledge == 0 ? null : from.ToServer(AdministrationQueueName()),
            AcknowledgeBody = acknowledge.HasFlag(Acknowledge.Failures),
            TraceTo = UseTracing && leaves ? ReportQueueName(from) : null,
            SignWith = UseAuthentication ? SigningKey() : null,
            EncryptTo = UseEncryption ? RecipientOf(destination.Name) : null,
        };
        AddHeaders(message.Headers, AcknowledgeType == TypesOf(acknowledge) ? 0 : AcknowledgeType);
        // At another server, the name would stand for another queue.
        if (acknowledge == 0 && !leaves && AdministrationQueue?.Location.NameIfValid is { } name)
        {
            message.Headers[AdministrationHeader] = Bytes.Of(from.ToServer(name));
        }
        if (message.AcknowledgeBody && message.StoredBytes - message.Body.Length < CrowdedBytes)
        {
            AddHeadersForAcknowledgment(message);
        }
        return message;
    }

    /// <summary>The server returns only body and headers, and these are needed to send the message again.</summary>
    private static void AddHeadersForAcknowledgment(OutgoingMessage message)
    {
        message.Headers[LabelHeader] = Bytes.Of(message.Label);
        message.Headers[PriorityHeader] = Bytes.Of(message.Priority.ToString(CultureInfo.InvariantCulture));
        message.QueueHeader = DestinationHeader;
        if (message.Key is { } key)
        {
            message.Headers[KeyHeader] = Bytes.Of(key);
        }
    }

    private static Acknowledge EventsOf(AcknowledgeTypes types) =>
        (types.HasFlag(AcknowledgeTypes.PositiveArrival) ? Acknowledge.Reach : 0)
        | (types.HasFlag(AcknowledgeTypes.PositiveReceive) ? Acknowledge.Receive : 0)
        | ((types & AcknowledgeTypes.NotAcknowledgeReceive) != 0 ? Acknowledge.Failures : 0);

    private static AcknowledgeTypes TypesOf(Acknowledge events) =>
        (events.HasFlag(Acknowledge.Reach) ? AcknowledgeTypes.PositiveArrival : 0)
        | (events.HasFlag(Acknowledge.Receive) ? AcknowledgeTypes.PositiveReceive : 0)
        | (events.HasFlag(Acknowledge.Failures) ? AcknowledgeTypes.NotAcknowledgeReceive : 0);

    private static TimeSpan? LimitOf(TimeSpan? time) => time == InfiniteTimeout ? null : time;

    private static bool IsRemote(string name) => name.Contains("@");

    private static string ReportQueueName(Machine from) => HandfastSettings.ReportQueue is { } path
        ? from.ToServer(new QueuePath(path).Name)
        : throw new MessageQueueException(
            MessageQueueErrorCode.InsufficientProperties, "UseTracing needs HandfastSettings.ReportQueue");

    /// <summary>Always asks the own server, because whoever chooses the key can read the body.</summary>
    private static PublicKey RecipientOf(string queue)
    {
        try
        {
            return Errors.Run(() => HandfastSettings.Client.GetRecipientAsync(queue));
        }
        catch (MessageQueueException error) when (error.InnerException is BadEncryptionException cause)
        {
            throw new MessageQueueException(MessageQueueErrorCode.PublicKeyDoesNotExist, cause.Message, cause);
        }
    }

    private byte[] Serialize()
    {
        if (body is { } content)
        {
            (Formatter ??= new XmlMessageFormatter()).Write(this, content);
            body = content;
        }
        return BodyBytes();
    }

    private string AdministrationQueueName() => AdministrationQueue?.Location.Name ?? throw new MessageQueueException(
        MessageQueueErrorCode.InsufficientProperties, "a message with an AcknowledgeType needs an AdministrationQueue");

    /// <summary>Returns null without a key, if the program has not asked for a signature.</summary>
    private PrivateKey? SigningKey()
    {
        var key = SecurityContext?.Key ?? HandfastSettings.SigningKey;
        return key is not null || useAuthentication is null ? key : throw new MessageQueueException(
            MessageQueueErrorCode.NoInternalUserCertificate,
            "UseAuthentication needs HandfastSettings.SigningKey; make a key with: handfast keypair create NAME");
    }

    private void AddHeaders(IDictionary<string, byte[]> headers, AcknowledgeTypes acknowledge)
    {
        foreach (var header in Headers)
        {
            headers.Add(header);
        }
        if (Extension.Length > 0)
        {
            headers[ExtensionHeader] = Extension;
        }
        AddNumber(AppHeader, AppSpecific);
        AddNumber(BodyTypeHeader, BodyType);
        AddNumber(AcknowledgeHeader, (int)acknowledge);

        void AddNumber(string name, int value)
        {
            if (value != 0)
            {
                headers[name] = Bytes.Of(value.ToString(CultureInfo.InvariantCulture));
            }
        }
    }
}
