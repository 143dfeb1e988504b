using System.Globalization;

namespace Handfast;

/// <summary>The options of a send.</summary>
public sealed class SendOptions
{
    /// <summary>How long the send waits for capacity if the queue is full. By default it does not wait.</summary>
    public TimeSpan Wait { get; set; }

    /// <summary>
    /// Makes a send outside of a transaction idempotent: the server stores the messages of one ID only once.
    /// </summary>
    public string? Once { get; set; }

    /// <summary>
    /// Lets a send outside of a transaction complete before its messages are durable, so a crash of the server may lose
    /// the last ones. After a lost connection, the next express send fails once.
    /// </summary>
    public bool Express { get; set; }

    /// <summary>Refuses the options that only a client's own send has.</summary>
    internal static SendOptions? Plain(SendOptions? options, string sender) =>
        options is { Express: true } or { Once: not null }
            ? throw new ArgumentException($"{sender} takes neither express nor once; use them on the client")
            : options;
}

/// <summary>The result of a send.</summary>
/// <param name="Ids">
/// The IDs of the messages, in their order. For a list of queues, they are those in the first queue.
/// </param>
/// <param name="IsRepeated">
/// Whether an idempotent send had been made before. The IDs are then those of the first send, or there are none if the
/// server no longer has them.
/// </param>
public sealed record SendResult(IReadOnlyList<string> Ids, bool IsRepeated)
{
    /// <summary>The ID of the only message, or an empty string if the server no longer has it.</summary>
    internal string Id => Ids.Count > 0 ? Ids[0] : "";

    internal static SendResult Of(Fields answer, int count)
    {
        List<string> ids = new(count);
        foreach (var run in answer.Messages(Wire.Sent.Ids))
        {
            var first = run.Text(Wire.MessageIds.First);
            var prefix = first.Substring(0, first.LastIndexOf('-') + 1);
            var ordinal = ulong.Parse(first.Substring(prefix.Length), CultureInfo.InvariantCulture);
            for (var left = run.Number(Wire.MessageIds.Count); left > 0 && ids.Count < count; left--)
            {
                ids.Add(prefix + ordinal++.ToString(CultureInfo.InvariantCulture));
            }
        }
        return ids.Count == count || answer.Flag(Wire.Sent.RepeatedSend)
            ? new(ids, answer.Flag(Wire.Sent.RepeatedSend))
            : throw new UnreadableException($"a send of {count} messages was answered with {ids.Count} IDs");
    }
}
