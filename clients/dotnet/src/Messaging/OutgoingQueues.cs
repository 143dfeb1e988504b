namespace Handfast.Messaging;

/// <summary>Keeps a program from using a local outgoing queue where MSMQ would use the other machine's queue.</summary>
internal static class OutgoingQueues
{
    /// <summary>Returns true, or throws if the name is that of a remote's queue at the own server.</summary>
    public static bool CheckIsNone(Machine reached, string name)
    {
        if (reached.Remote is not null || QueuePath.Split(name).Remote is not { } remote
            || remote.Equals(reached.ReportedName, StringComparison.OrdinalIgnoreCase))
        {
            return true;
        }
        // Only the server knows its --host-name values.
        var shown = Machines.Resolve(reached, QueuePath.Whole(name));
        return shown is not null && QueuePath.Split(shown).Remote is null ? true : throw new MessageQueueException(
            shown is null ? MessageQueueErrorCode.QueueNotFound : MessageQueueErrorCode.UnsupportedOperation,
            $"{name} is no local queue; to use the queue at {remote}, set HandfastSettings.Machines"
            + $"[\"{remote}\"] = (url, key); to open the outgoing queue, use QueueAccessMode.PeekAndAdmin or "
            + "ReceiveAndAdmin");
    }
}
