namespace Handfast.Messaging;

/// <summary>Selects the properties that MSMQ reads. Handfast reads all of them, whatever the filter says.</summary>
/// <remarks>A message that is sent on keeps its priority and its time limits only if they were selected.</remarks>
public class MessagePropertyFilter : ICloneable
{
    private Selection selected;

    [Flags]
    private enum Selection : long
    {
        None = 0,
        AcknowledgeType = 1L << 0,
        Acknowledgment = 1L << 1,
        AdministrationQueue = 1L << 2,
        AppSpecific = 1L << 3,
        ArrivedTime = 1L << 4,
        AttachSenderId = 1L << 5,
        Authenticated = 1L << 6,
        AuthenticationProviderName = 1L << 7,
        AuthenticationProviderType = 1L << 8,
        Body = 1L << 9,
        ConnectorType = 1L << 10,
        CorrelationId = 1L << 11,
        DestinationQueue = 1L << 12,
        DestinationSymmetricKey = 1L << 13,
        DigitalSignature = 1L << 14,
        EncryptionAlgorithm = 1L << 15,
        Extension = 1L << 16,
        HashAlgorithm = 1L << 17,
        Id = 1L << 18,
        IsFirstInTransaction = 1L << 19,
        IsLastInTransaction = 1L << 20,
        Label = 1L << 21,
        LookupId = 1L << 22,
        MessageType = 1L << 23,
        Priority = 1L << 24,
        Recoverable = 1L << 25,
        ResponseQueue = 1L << 26,
        SenderCertificate = 1L << 27,
        SenderId = 1L << 28,
        SenderVersion = 1L << 29,
        SentTime = 1L << 30,
        SourceMachine = 1L << 31,
        TimeToBeReceived = 1L << 32,
        TimeToReachQueue = 1L << 33,
        TransactionId = 1L << 34,
        TransactionStatusQueue = 1L << 35,
        UseAuthentication = 1L << 36,
        UseDeadLetterQueue = 1L << 37,
        UseEncryption = 1L << 38,
        UseJournalQueue = 1L << 39,
        UseTracing = 1L << 40,
        All = (1L << 41) - 1,
        Common = AcknowledgeType | Acknowledgment | AdministrationQueue | Body | Id | Label | LookupId | MessageType
            | ResponseQueue | UseDeadLetterQueue | UseJournalQueue,
    }

    public bool AcknowledgeType { get => Has(Selection.AcknowledgeType); set => Set(Selection.AcknowledgeType, value); }
    public bool Acknowledgment { get => Has(Selection.Acknowledgment); set => Set(Selection.Acknowledgment, value); }
    public bool AppSpecific { get => Has(Selection.AppSpecific); set => Set(Selection.AppSpecific, value); }
    public bool ArrivedTime { get => Has(Selection.ArrivedTime); set => Set(Selection.ArrivedTime, value); }
    public bool AttachSenderId { get => Has(Selection.AttachSenderId); set => Set(Selection.AttachSenderId, value); }
    public bool Authenticated { get => Has(Selection.Authenticated); set => Set(Selection.Authenticated, value); }
    public bool Body { get => Has(Selection.Body); set => Set(Selection.Body, value); }
    public bool ConnectorType { get => Has(Selection.ConnectorType); set => Set(Selection.ConnectorType, value); }
    public bool CorrelationId { get => Has(Selection.CorrelationId); set => Set(Selection.CorrelationId, value); }

    public bool DestinationQueue
    {
        get => Has(Selection.DestinationQueue);
        set => Set(Selection.DestinationQueue, value);
    }

    public bool DigitalSignature
    {
        get => Has(Selection.DigitalSignature);
        set => Set(Selection.DigitalSignature, value);
    }

    public bool Extension { get => Has(Selection.Extension); set => Set(Selection.Extension, value); }
    public bool HashAlgorithm { get => Has(Selection.HashAlgorithm); set => Set(Selection.HashAlgorithm, value); }
    public bool Id { get => Has(Selection.Id); set => Set(Selection.Id, value); }
    public bool Label { get => Has(Selection.Label); set => Set(Selection.Label, value); }
    public bool LookupId { get => Has(Selection.LookupId); set => Set(Selection.LookupId, value); }
    public bool MessageType { get => Has(Selection.MessageType); set => Set(Selection.MessageType, value); }
    public bool Priority { get => Has(Selection.Priority); set => Set(Selection.Priority, value); }
    public bool Recoverable { get => Has(Selection.Recoverable); set => Set(Selection.Recoverable, value); }
    public bool ResponseQueue { get => Has(Selection.ResponseQueue); set => Set(Selection.ResponseQueue, value); }
    public bool SenderId { get => Has(Selection.SenderId); set => Set(Selection.SenderId, value); }
    public bool SenderVersion { get => Has(Selection.SenderVersion); set => Set(Selection.SenderVersion, value); }
    public bool SentTime { get => Has(Selection.SentTime); set => Set(Selection.SentTime, value); }
    public bool SourceMachine { get => Has(Selection.SourceMachine); set => Set(Selection.SourceMachine, value); }

    public bool TimeToBeReceived
    {
        get => Has(Selection.TimeToBeReceived);
        set => Set(Selection.TimeToBeReceived, value);
    }

    public bool TimeToReachQueue
    {
        get => Has(Selection.TimeToReachQueue);
        set => Set(Selection.TimeToReachQueue, value);
    }

    public bool TransactionId { get => Has(Selection.TransactionId); set => Set(Selection.TransactionId, value); }
    public bool UseEncryption { get => Has(Selection.UseEncryption); set => Set(Selection.UseEncryption, value); }
    public bool UseJournalQueue { get => Has(Selection.UseJournalQueue); set => Set(Selection.UseJournalQueue, value); }
    public bool UseTracing { get => Has(Selection.UseTracing); set => Set(Selection.UseTracing, value); }

    public bool AdministrationQueue
    {
        get => Has(Selection.AdministrationQueue);
        set => Set(Selection.AdministrationQueue, value);
    }

    public bool AuthenticationProviderName
    {
        get => Has(Selection.AuthenticationProviderName);
        set => Set(Selection.AuthenticationProviderName, value);
    }

    public bool AuthenticationProviderType
    {
        get => Has(Selection.AuthenticationProviderType);
        set => Set(Selection.AuthenticationProviderType, value);
    }

    public bool DestinationSymmetricKey
    {
        get => Has(Selection.DestinationSymmetricKey);
        set => Set(Selection.DestinationSymmetricKey, value);
    }

    public bool EncryptionAlgorithm
    {
        get => Has(Selection.EncryptionAlgorithm);
        set => Set(Selection.EncryptionAlgorithm, value);
    }

    public bool IsFirstInTransaction
    {
        get => Has(Selection.IsFirstInTransaction);
        set => Set(Selection.IsFirstInTransaction, value);
    }

    public bool IsLastInTransaction
    {
        get => Has(Selection.IsLastInTransaction);
        set => Set(Selection.IsLastInTransaction, value);
    }

    public bool SenderCertificate
    {
        get => Has(Selection.SenderCertificate);
        set => Set(Selection.SenderCertificate, value);
    }

    public bool TransactionStatusQueue
    {
        get => Has(Selection.TransactionStatusQueue);
        set => Set(Selection.TransactionStatusQueue, value);
    }

    public bool UseAuthentication
    {
        get => Has(Selection.UseAuthentication);
        set => Set(Selection.UseAuthentication, value);
    }

    public bool UseDeadLetterQueue
    {
        get => Has(Selection.UseDeadLetterQueue);
        set => Set(Selection.UseDeadLetterQueue, value);
    }

    public int DefaultBodySize { get; set => field = Arguments.NotNegative(value); } = 1024;
    public int DefaultExtensionSize { get; set => field = Arguments.NotNegative(value); } = 255;
    public int DefaultLabelSize { get; set => field = Arguments.NotNegative(value); } = 255;

    public void ClearAll() => selected = Selection.None;

    public void SetAll() => selected = Selection.All;

    public void SetDefaults()
    {
        selected = Selection.Common;
        (DefaultBodySize, DefaultExtensionSize, DefaultLabelSize) = (1024, 255, 255);
    }

    public virtual object Clone() => MemberwiseClone();

    internal static MessagePropertyFilter Defaults() => new() { selected = Selection.Common };

    private bool Has(Selection property) => (selected & property) != 0;

    private void Set(Selection property, bool value) => selected = value ? selected | property : selected & ~property;
}
