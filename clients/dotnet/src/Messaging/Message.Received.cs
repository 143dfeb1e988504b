using System.Globalization;

namespace Handfast.Messaging;

// What the server says about a message that was received or peeked at.
public partial class Message
{
    /// <summary>The class of rejected messages, which <see cref="Messaging.Acknowledgment"/> has no name for.</summary>
    private const Acknowledgment Rejected = (Acknowledgment)0xC004;

    private readonly ReceivedMessage? received;
    private readonly Machine? readAt;

    internal Message(ReceivedMessage message, Machine machine, MessagePropertyFilter filter)
    {
        (received, readAt) = (message, machine);
        Id = IdOf(message);
        correlationId = message.CorrelationId;
        Label = Returned(message, LabelHeader) ?? message.Label;
        AppSpecific = Number(message, AppHeader) ?? 0;
        BodyType = Number(message, BodyTypeHeader) ?? 0;
        Extension = Header(message, ExtensionHeader) ?? [];
        ResponseQueue = QueueOf(Returned(message, DestinationHeader) ?? message.ResponseQueue);
        AdministrationQueue = QueueOf(
            message.AcknowledgeTo ?? (Header(message, AdministrationHeader) is { } name ? Bytes.Text(name) : null));
        AcknowledgeType = message.AcknowledgeTo is null
            ? AcknowledgeTypes.None
            : (AcknowledgeTypes?)Number(message, AcknowledgeHeader) ?? TypesOf(message.Acknowledge);
        Recoverable = true;
        UseDeadLetterQueue = !message.DropExpired;
        UseJournalQueue = message.Journal;
        UseTracing = message.TraceTo is not null;
        priority = filter.Priority ? Priority : null;
        timeToBeReceived = filter.TimeToBeReceived ? TimeToBeReceived : null;
        timeToReachQueue = filter.TimeToReachQueue ? TimeToReachQueue : null;
        useAuthentication = filter.UseAuthentication ? UseAuthentication : null;
        UseEncryption = message.EncryptedFor is not null;
        foreach (var header in message.Headers.Where(header => !IsReserved(header.Key)))
        {
            Headers.Add(header);
        }
    }

    /// <summary>The class of an acknowledgment, or the reason of a dead letter.</summary>
    public Acknowledgment Acknowledgment => Received.DeadLetter?.Reason switch
    {
        null => (Acknowledgment)Received.ClassNumber,
        "BodyTooLarge" => Acknowledgment.QueueExceedMaximumSize,
        var reason => Enum.TryParse<Acknowledgment>(reason, out var named) ? named : Rejected,
    };

    public MessageType MessageType =>
        Acknowledgment == Acknowledgment.None ? MessageType.Normal : MessageType.Acknowledgment;

    public DateTime ArrivedTime => Received.ArrivedAt.LocalDateTime;

    public DateTime SentTime => Received.SentAt.LocalDateTime;

    /// <summary>The queue to which the message was sent, also for a dead letter.</summary>
    public MessageQueue DestinationQueue => field ??= new(QueuePath.Of(Home.FromServer(OriginalQueue)));

    /// <summary>Grows in queue order: 7 less the priority in bits 56 to 58, and the sequence below.</summary>
    public long LookupId => Browser.LookupIdOf(Received);

    /// <summary>Whether the message has a valid signature by a key that is registered at the server.</summary>
    public bool Authenticated
    {
        get
        {
            try
            {
                return Header(Received, Signature.Header) is not null
                    && Errors.Run(() => Home.Client.VerifyAsync(Received, OriginalQueue)) is not null;
            }
            catch (MessageQueueException error) when (error.InnerException is BadSignatureException)
            {
                return false;
            }
        }
    }

    /// <summary>The name of the user who has sent the message, in UTF-8. It is empty without users.</summary>
    public byte[] SenderId => Header(Received, "handfast-sender") ?? [];

    public long SenderVersion => received is null ? throw NotReceived() : 0x10;

    /// <summary>The name of the machine that took the message first, or its id if no directory has it.</summary>
    public string SourceMachine => field ??= Home.Remote is { } remote && Home.Id == MessageId.Manager(Received.Id)
        ? remote
        : Machines.NameOf(MessageId.Manager(Received.Id));

    /// <summary>The id of the transaction's first message. Without a boundary, it is the message's own.</summary>
    public string TransactionId => received?.Boundary is { } boundary
        ? MessageId.ToMsmq(MessageId.Manager(received.Id), (ulong)boundary.Number(Wire.TransactionBoundary.Transaction))
        : MessageId.ToMsmq(received?.Id ?? "");

    /// <summary>Whether its transaction has sent no earlier message to this queue.</summary>
    public bool IsFirstInTransaction =>
        received?.Boundary?.Flag(Wire.TransactionBoundary.IsFirst) ?? received is not null;

    /// <summary>Whether its transaction has sent no later message to this queue.</summary>
    public bool IsLastInTransaction =>
        received?.Boundary?.Flag(Wire.TransactionBoundary.IsLast) ?? received is not null;

    internal ReceivedMessage Received => received ?? throw NotReceived();

    /// <summary>The server whose names of queues and whose signing keys apply to the message.</summary>
    private Machine Home => readAt is { Remote: not null } ? readAt : HandfastSettings.Own;

    private string OriginalQueue => Received.DeadLetter?.Queue ?? Received.Queue;

    /// <summary>A message that came from MSMQ keeps the id that it had there.</summary>
    internal static string IdOf(ReceivedMessage message) => MessageId.ToMsmq(
        message.AcknowledgmentClass is null && Header(message, "msmq.id") is { } id ? Bytes.Text(id) : message.Id);

    internal Message WithFormatterOf(MessageQueue queue)
    {
        Formatter = (IMessageFormatter?)queue.Formatter!.Clone() ?? new XmlMessageFormatter();
        return this;
    }

    /// <summary>Decrypts now, and not when the program first reads the body.</summary>
    internal void LoadBody() => _ = BodyStream;

    private static byte[] Plaintext(ReceivedMessage message)
    {
        try
        {
            return (message.EncryptedFor, HandfastSettings.DecryptionKeys) switch
            {
                (null, _) => message.Body,
                (var id, { Count: 0 }) => throw new BadEncryptionException($"encrypted for key {id}"),
                (_, var keys) => message.Decrypt([.. keys]),
            };
        }
        catch (Exception error) when (error is BadEncryptionException or PlatformNotSupportedException)
        {
            throw new MessageQueueException(
                MessageQueueErrorCode.CorruptedSecurityData,
                $"{error.Message}; the keys are those of HandfastSettings.DecryptionKeys",
                error);
        }
    }

    private static InvalidOperationException NotReceived() =>
        new("only a message that was received or peeked at has this property");

    /// <summary>A property of the original message, if this is an acknowledgment that has its headers.</summary>
    private static string? Returned(ReceivedMessage message, string name) =>
        message.AcknowledgmentClass is not null && Header(message, name) is { } value ? Bytes.Text(value) : null;

    private static MessagePriority PriorityOf(ReceivedMessage message) => (MessagePriority)(
        message.AcknowledgmentClass is not null
        && Number(message, PriorityHeader) is >= 0 and <= OutgoingMessage.PriorityMax and int original
            ? original
            : message.Priority);

    /// <summary>The order key. An acknowledgment has that of the original message, if its header is valid.</summary>
    private static string? KeyOf(ReceivedMessage message) =>
        Returned(message, KeyHeader) is { } key && Bytes.Of(key).Length is >= 1 and <= Check.KeyBytesMax
            ? key
            : message.Key;

    private MessageQueue? QueueOf(string? name) => name is null ? null : new(QueuePath.Of(Home.FromServer(name)));

    private static byte[]? Header(ReceivedMessage message, string name) =>
        message.Headers.TryGetValue(name, out var value) ? value : null;

    /// <summary>Other programs may write a number of 32 bits with a sign or without.</summary>
    private static int? Number(ReceivedMessage message, string name) =>
        Header(message, name) is { } digits
        && long.TryParse(Bytes.Text(digits), NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out var value)
            ? unchecked((int)value)
            : null;

    private static bool IsReserved(string header) => header.StartsWith("handfast-", StringComparison.Ordinal)
        || header is "msmq.id" or AppHeader or BodyTypeHeader or ExtensionHeader or AcknowledgeHeader
            or AdministrationHeader or LabelHeader or PriorityHeader or DestinationHeader or KeyHeader;
}
