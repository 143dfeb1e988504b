namespace Handfast.Messaging;

/// <summary>Tells a program that it reads a local outgoing queue, where MSMQ would read the other machine's.</summary>
internal static class OutgoingQueues
{
    /// <summary>Warns once for each machine. Returns the remedy, or null if the queue is not a remote's.</summary>
    public static string? Warn(Machine reached, string name)
    {
        if (reached.Remote is not null || QueuePath.Split(name).Remote is not { } remote
            || remote.Equals(reached.ReportedName, StringComparison.OrdinalIgnoreCase) || IsLocal(reached, name))
        {
            return null;
        }
        var remedy = $"to read from {remote}, set HandfastSettings.Machines[\"{remote}\"] = (url, key)";
        Warning.Once($"a peek or purge of a queue of {remote} uses the local outgoing queue; {remedy}, or else "
            + "open the outgoing queue with QueueAccessMode.PeekAndAdmin or ReceiveAndAdmin");
        return remedy;
    }

    /// <summary>Only the server knows its <c>--host-name</c> values.</summary>
    private static bool IsLocal(Machine own, string name)
    {
        try
        {
            var shown = own.Ask(QueuePath.Whole(name), (client, queue) => client.GetQueueAsync(queue));
            return QueuePath.Split(shown.Name).Remote is null;
        }
        catch (MessageQueueException error) when (error.InnerException is RefusedException)
        {
            return false;
        }
    }
}
