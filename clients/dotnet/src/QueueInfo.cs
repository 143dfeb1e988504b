namespace Handfast;

/// <summary>The settings and statistics of a queue.</summary>
public sealed class QueueInfo
{
    internal QueueInfo(Fields fields) => Fields = fields;

    /// <summary>The name of the queue.</summary>
    public string Name => Fields.Text(Wire.Queue.Name);

    /// <summary>The number of messages, including locked ones.</summary>
    public long Messages => Fields.Number(Wire.Queue.Messages);

    /// <summary>The total size of the messages.</summary>
    public long Bytes => Fields.Number(Wire.Queue.Bytes);

    /// <summary>The number of messages that active transactions have locked.</summary>
    public long Locked => Fields.Number(Wire.Queue.Locked);

    /// <summary>The number of messages that prepared transactions have locked.</summary>
    public long InDoubt => Fields.Number(Wire.Queue.InDoubt);

    /// <summary>The number of scheduled messages, which <see cref="Messages"/> does not include.</summary>
    public long Scheduled => Fields.Number(Wire.Queue.Scheduled);

    /// <summary>The number of messages in the queue's journal.</summary>
    public long Journaled => Fields.Number(Wire.Queue.Journaled);

    /// <summary>The number of receives that wait for a message.</summary>
    public long WaitingReceives => Fields.Number(Wire.Queue.WaitingReceives);

    /// <summary>The limit on <see cref="ReceivedMessage.Attempts"/>, if there is one.</summary>
    public int? MaxAttempts => Limit(Wire.Queue.MaxAttempts);

    /// <summary>The limit on <see cref="ReceivedMessage.Abandoned"/>, if there is one.</summary>
    public int? MaxAbandoned => Limit(Wire.Queue.MaxAbandoned);

    /// <summary>When the queue was created.</summary>
    public DateTimeOffset CreatedAt => Clock.Time(Fields.Number(Wire.Queue.CreatedAtMs));

    /// <summary>When its settings were last changed.</summary>
    public DateTimeOffset ModifiedAt => Clock.Time(Fields.Number(Wire.Queue.ModifiedAtMs));

    /// <summary>Whether the queue ends with the connection that has created it.</summary>
    public bool IsTemporary => Fields.Flag(Wire.Queue.Temporary);

    /// <summary>Whether the queue is a topic.</summary>
    public bool IsTopic => Settings.TryGetValue("topic", out var value) && value == "true";

    /// <summary>
    /// The settings that differ from their defaults, as <see cref="HandfastClient.CreateQueueAsync"/> takes them.
    /// </summary>
    public IReadOnlyDictionary<string, string> Settings =>
        field ??= Fields.Messages(Wire.Queue.Settings)
            .ToDictionary(setting => setting.Text(Wire.Setting.Name), setting => setting.Text(Wire.Setting.Value));

    internal Fields Fields { get; }

    internal static IEnumerable<Proto> Encode(IEnumerable<KeyValuePair<string, string>>? settings) =>
        from each in settings ?? []
        let value = Check.NotNull(each.Value, each.Key)
        select new Proto().Text(Wire.Setting.Name, each.Key)
            .Text(Wire.Setting.Value, each.Key == "dead-letter" ? QueueNames.One(value) : value);

    internal static async Task<QueueInfo> ShowAsync(Session session, string name) =>
        new((await session.AskAsync(Ask.ShowQueue, new Proto().Text(Wire.ShowQueue.Name, name)).ConfigureAwait(false))
            .Message(Wire.Queues.QueuesField));

    private int? Limit(NumberField field) => Fields.Number(field) is <= int.MaxValue and var limit ? (int)limit : null;
}
