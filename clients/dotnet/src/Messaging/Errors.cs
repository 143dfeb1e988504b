using static Handfast.Messaging.MessageQueueErrorCode;

namespace Handfast.Messaging;

/// <summary>Runs the client's calls on the calling thread, and gives their failures MSMQ's codes.</summary>
internal static class Errors
{
    public static T Run<T>(Func<Task<T>> call)
    {
        try
        {
            return Blocking.Run(call);
        }
        catch (HandfastException error)
        {
            throw Translate(error);
        }
        catch (OperationCanceledException error)
        {
            throw Closed(error);
        }
    }

    public static void Run(Func<Task> call) => Run(async () =>
    {
        await call().ConfigureAwait(false);
        return true;
    });

    public static bool IsRefusal(this MessageQueueException error, RefusalCode code) =>
        (error.InnerException as RefusedException)?.Code == code;

    public static MessageQueueException Translate(HandfastException error) => new(CodeOf(error), error.Message, error);

    public static MessageQueueException Closed(Exception? cause = null) =>
        new(OperationCanceled, "the queue was closed during this call", cause);

    public static MessageQueueException Unsupported(string text) => new(UnsupportedOperation, text);

    public static MessageQueueException NoHandle() =>
        Unsupported("Handfast has no handles for mqrt.dll; to count messages, call MessageQueue.GetCount()");

    private static MessageQueueErrorCode CodeOf(HandfastException error) => error switch
    {
        RefusedException refused => CodeOf(refused.Code),
        RequestException or OutcomeUnknownException => ServiceNotAvailable,
        RolledBackException { InnerException: UnreachableException or ConnectionLostException } => ServiceNotAvailable,
        RolledBackException => TransactionSequence,
        JoinException => TransactionEnlist,
        BadSignatureException => FailVerifySignatureEx,
        BadEncryptionException => CorruptedSecurityData,
        _ => Generic,
    };

    private static MessageQueueErrorCode CodeOf(RefusalCode code) => code switch
    {
        RefusalCode.Invalid => InvalidParameter,
        RefusalCode.QueueNotFound => QueueNotFound,
        RefusalCode.QueueExists => QueueExists,
        RefusalCode.SharingViolation => SharingViolation,
        RefusalCode.AccessDenied or RefusalCode.BadSignature or RefusalCode.BadEncryption => AccessDenied,
        RefusalCode.QueueFull or RefusalCode.TooLarge or RefusalCode.TooMuch or RefusalCode.NoSpace =>
            InsufficientResources,
        RefusalCode.TransactionNotActive or RefusalCode.RolledBack => TransactionSequence,
        RefusalCode.Unknown or RefusalCode.NotLeader or RefusalCode.Stopping => ServiceNotAvailable,
        RefusalCode.Closed or RefusalCode.InDoubt => QueueNotAvailable,
        RefusalCode.TokenInvalid => TransactionImport,
        RefusalCode.Resource => TransactionEnlist,
        _ => Generic,
    };
}
