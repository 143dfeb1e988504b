namespace Handfast.Messaging;

/// <summary>Peeks into one queue by lookup id. It skips the messages that transactions hold.</summary>
internal sealed class Browser(HandfastClient client, string queue, CancellationToken token)
{
    private const int SequenceBits = 56;
    private const long SequenceMask = (1L << SequenceBits) - 1;

    /// <summary>Lies behind all messages.</summary>
    public const long End = (7L << SequenceBits) | SequenceMask;

    public static long LookupIdOf(ReceivedMessage message)
    {
        var key = message.Fields.Message(Wire.Received.Key);
        return (key.Number(Wire.MessageKey.Band) << SequenceBits) | key.Number(Wire.MessageKey.Sequence);
    }

    public static string PlaceOf(long lookupId)
    {
        var valid = Math.Max(0, Math.Min(lookupId, End));
        return FormattableString.Invariant($"{7 - (valid >> SequenceBits)}.{valid & SequenceMask}");
    }

    /// <summary>Waits for the first message behind a position, or for the first of all.</summary>
    public ReceivedMessage? Next(long? after, Deadline deadline = default) =>
        One(new() { Max = 1, After = after is { } id ? PlaceOf(id) : null, Wait = deadline.Left });

    /// <summary>Waits for the message that a receive would get, which may be delayed for a retry.</summary>
    public ReceivedMessage? Head(Deadline deadline) => One(new() { Max = 1, Wait = deadline.Left, IsInOrder = true });

    public ReceivedMessage? Previous(long before, bool withoutBody = false) =>
        One(new() { Max = 1, Before = PlaceOf(before), WithoutBodies = withoutBody });

    public ReceivedMessage? At(long lookupId) =>
        lookupId is >= 0 and < End && Previous(lookupId + 1) is { } message && LookupIdOf(message) == lookupId
            ? message
            : null;

    public IEnumerable<ReceivedMessage> All(bool withoutBodies)
    {
        var options = new PeekOptions { Max = Check.MessagesMax, WithoutBodies = withoutBodies };
        while (Peek(options) is { Count: > 0 } page)
        {
            foreach (var message in page)
            {
                yield return message;
            }
            options.After = page[page.Count - 1].Place;
        }
    }

    public IEnumerable<ReceivedMessage> FindById(string id) =>
        Find(() => new Proto().ExplicitText(Wire.FindMessages.Id, id));

    public IEnumerable<ReceivedMessage> FindByCorrelationId(string id) =>
        Find(() => new Proto().ExplicitBytes(Wire.FindMessages.CorrelationId, Bytes.Of(id)));

    /// <summary>Lets the server search, by a field of <c>FindMessages.wanted</c>. The results have no bodies.</summary>
    private IEnumerable<ReceivedMessage> Find(Func<Proto> wanted)
    {
        var isJournal = QueuePath.Whole(queue) != queue;
        string? after = null;
        do
        {
            var request = wanted().Text(Wire.FindMessages.Queue, QueuePath.Whole(queue))
                .Text(Wire.FindMessages.After, after).Number(Wire.FindMessages.Limit, 100);
            var page = Errors.Run(() => client.Server.AskAsync(Ask.FindMessages, request, token));
            foreach (var found in page.Messages(Wire.FoundMessages.Messages))
            {
                // The server also searches the queue's journal and its scheduled messages.
                var (name, message) = (found.Text(Wire.FoundMessage.Queue),
                    ReceivedMessage.WithoutBody(found.Message(Wire.FoundMessage.Message)));
                if ((isJournal ? QueuePath.Whole(name) != name : !name.Contains("+")) && message.HeldBy is null)
                {
                    yield return message;
                }
            }
            after = page.TextOrNull(Wire.FoundMessages.Next);
        }
        while (after is not null);
    }

    private ReceivedMessage? One(PeekOptions options) => Peek(options) is { Count: > 0 } page ? page[0] : null;

    private IReadOnlyList<ReceivedMessage> Peek(PeekOptions options) =>
        Errors.Run(() => client.PeekAsync(queue, options, token));
}
