using System.Runtime.InteropServices;
using System.Runtime.Serialization;

namespace Handfast.Messaging;

/// <summary>A failure, with MSMQ's code and Handfast's text. The inner exception is the client's, if any.</summary>
[Serializable]
public class MessageQueueException : ExternalException
{
    internal MessageQueueException(MessageQueueErrorCode code, string text, Exception? cause = null)
        : base(text, cause) => HResult = (int)code;

#pragma warning disable SYSLIB0051, CS0672 // .NET Framework still serializes exceptions between application domains.
    protected MessageQueueException(SerializationInfo info, StreamingContext context)
        : base(info, context)
    {
    }
#pragma warning restore SYSLIB0051, CS0672

    /// <summary>Is always <c>E_FAIL</c>, as in System.Messaging.</summary>
    public override int ErrorCode => unchecked((int)0x80004005);

    public MessageQueueErrorCode MessageQueueErrorCode => (MessageQueueErrorCode)HResult;
}
