namespace Handfast;

/// <summary>
/// The calls that share one transaction under <see cref="HandlerOptions.CommitEvery"/>. Several calls either commit
/// together, or roll back without blame and are repeated singly. A lone call is only measured.
/// </summary>
internal sealed class Group(Handler handler, Work work, IReadOnlyList<ReceivedMessage> messages)
{
    private long? began;
    private long tookMs;
    private bool isNoted;

    /// <summary>Tests stretch all times by this factor, so that the sizes do not depend on the host's load.</summary>
    public static int TimeFactor { get; set; } = 1;

    /// <summary>Throws if a receive that was waiting during another group's failure may have its messages.</summary>
    public void CheckNotRepeating()
    {
        if (work.IsGroup && handler.GroupSize!.Singles > 0)
        {
            isNoted = true;
            throw new HandfastException("another group has just failed", isRetryable: true);
        }
    }

    /// <param name="call">Calls the handler for one message.</param>
    /// <param name="execute">Runs a statement in the adapter's transaction, if there is one.</param>
    public async Task RunAsync(Func<ReceivedMessage, Task> call, Func<string, Task>? execute)
    {
        var (returned, hasLockTimeout) = (0, false);
        began = Clock.Now;
        try
        {
            for (; returned < messages.Count; returned++)
            {
                if (tookMs > handler.GroupSize!.WorkMaxMs)
                {
                    throw new HandfastException($"{returned} of its calls have taken {tookMs} ms", isRetryable: true);
                }
                if (returned == 1)
                {
                    hasLockTimeout = await work.LimitLockWaitsAsync(execute).ConfigureAwait(false);
                }
                var started = Clock.Now;
                await call(messages[returned]).ConfigureAwait(false);
                tookMs = Clock.Now - began.Value;
                // After a rollback to a savepoint, the handler could store that error as its result.
                if (hasLockTimeout && Clock.Now - started >= Work.LockTimeoutMs * TimeFactor)
                {
                    throw new HandfastException("a slow call may have caught a lock timeout", isRetryable: true);
                }
            }
        }
        catch (Exception error)
        {
            // This precedes the rollback, so that no other consumer runs these messages as a group.
            NoteEnd(hasCommitted: false);
            if (returned > 0 && execute is not null)
            {
                await work.RejectIfCallHasEndedAsync(execute, error).ConfigureAwait(false);
            }
            throw;
        }
    }

    /// <summary>Only the first call has an effect.</summary>
    public void NoteEnd(bool hasCommitted)
    {
        lock (handler)
        {
            if (!isNoted)
            {
                isNoted = true;
                var ms = hasCommitted ? tookMs : (Clock.Now - began) ?? 0;
                handler.GroupSize =
                    Policy.NextGroupSize(handler.GroupSize!, messages.Count, ms, hasCommitted, Clock.Now);
            }
        }
    }
}
