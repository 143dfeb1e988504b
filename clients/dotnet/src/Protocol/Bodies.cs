namespace Handfast;

/// <summary>Transfers large bodies, and the bodies of large batches, in parts.</summary>
internal static class Bodies
{
    public const int PartBytes = 256 << 10;
    public const int BytesMax = 64 << 20;

    /// <summary>
    /// Beyond this total, a request carries only the bodies that are not worth a round trip of their own.
    /// </summary>
    private const int InlineBytesMax = 8 << 20;
    private const int StagedBytesMin = 4 << 10;

    /// <summary>The server's limit on staged bytes, across all clients.</summary>
    private const int SendBytesMax = 256 << 20;

    /// <summary>Stages bodies until the rest fit in one request, and returns the messages for that request.</summary>
    public static async Task<List<Proto>> StageAsync(Session session, List<OutgoingMessage> messages, long row)
    {
        var inline = messages.Sum(message => (long)message.Body.Length);
        if (inline > SendBytesMax)
        {
            throw new RefusedException(RefusalCode.TooLarge,
                $"the send is too large: its bodies have {inline} bytes, and the limit is {SendBytesMax}; "
                + "send less at a time");
        }
        List<Proto> encoded = new(messages.Count);
        foreach (var message in messages)
        {
            var body = message.Body;
            long staged = 0;
            if (body.Length > (inline > InlineBytesMax ? StagedBytesMin : PartBytes))
            {
                for (var at = 0; at < body.Length; at += PartBytes)
                {
                    var part = new Proto().Number(Wire.StageBody.Body, staged)
                        .ExplicitBytes(Wire.StageBody.Bytes, body, at, Math.Min(PartBytes, body.Length - at));
                    staged = (await session.AskAsync(Ask.StageBody, part).ConfigureAwait(false))
                        .Number(Wire.Staged.Body);
                }
                inline -= body.Length;
            }
            encoded.Add(message.Encode(staged).Number(Wire.NewMessage.SendRow, row));
        }
        return encoded;
    }

    public static async Task<byte[]> DownloadAsync(Session session, long id, long length)
    {
        var body = length is >= 0 and <= BytesMax
            ? new byte[length]
            : throw new UnreadableException($"a body of {length} bytes is larger than any may be");
        for (var at = 0; at < length; at += PartBytes)
        {
            var request = new Proto().Number(Wire.ReadBody.Body, id).Number(Wire.ReadBody.Part, at / PartBytes);
            var part = (await session.AskAsync(Ask.ReadBody, request).ConfigureAwait(false)).Bytes(Wire.BodyPart.Bytes);
            if (part.Length != Math.Min(PartBytes, length - at))
            {
                throw new UnreadableException($"a body of {length} bytes came with another length");
            }
            part.CopyTo(body, at);
        }
        return body;
    }
}
