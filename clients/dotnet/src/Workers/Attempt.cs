namespace Handfast;

internal enum AttemptResult
{
    /// <summary>No message has arrived.</summary>
    Empty,

    /// <summary>The messages are consumed. There may still be an error, from after the commit.</summary>
    Committed,

    /// <summary>The handler has rejected or postponed the messages, has rolled back, or was cancelled.</summary>
    Declined,

    /// <summary>The failure counts against the messages, so the server paces their retries.</summary>
    Failed,

    /// <summary>A group has rolled back without blame, and its messages are repeated singly.</summary>
    Split,

    /// <summary>An error of the schema has counted nothing, and the server spaces the retries (P132).</summary>
    Delayed,

    /// <summary>The work has lost against concurrent work, and may succeed at once.</summary>
    Conflict,

    /// <summary>Nothing has counted, so the failure would recur at once.</summary>
    Outage,
}

/// <summary>How one transaction of a consumer has ended.</summary>
internal readonly record struct Attempt(AttemptResult Result, IReadOnlyList<ReceivedMessage> Messages, Exception? Error)
{
    /// <summary>If the handler was given up, this completes once it has returned after all.</summary>
    public Task? Hanging { get; init; }

    /// <summary>Whether the handler that hangs has locks which only its return or the process's end frees.</summary>
    public bool KeepsLocks { get; init; }

    private Verdict? Reported { get; init; }

    /// <summary>Classes a transaction that has ended.</summary>
    public static Attempt Of(Work work, IReadOnlyList<ReceivedMessage> messages, Exception? error)
    {
        var result = work switch
        {
            _ when messages.Count == 0 => error is null ? AttemptResult.Empty : AttemptResult.Outage,
            { Outcome.State: OutcomeState.Committed } => AttemptResult.Committed,
            { Outcome.HasStoredRows: true } => AttemptResult.Failed,
            { Cancellation.Blame: Blame.None, Reported.Blame: Blame.None } => AttemptResult.Declined,
            { Outcome.State: OutcomeState.RolledBack, Reported: { AffectsMessages: true } verdict } =>
                verdict.IsRequested || error is null ? AttemptResult.Declined : AttemptResult.Failed,
            { IsGroup: true, Outcome.State: OutcomeState.RolledBack } => AttemptResult.Split,
            { Outcome.State: OutcomeState.RolledBack, Reported.IsDelayed: true } => AttemptResult.Delayed,
            { Outcome.State: OutcomeState.RolledBack, Reported.IsConflict: true } => AttemptResult.Conflict,
            _ => AttemptResult.Outage,
        };
        return new(result, messages, error) { Reported = work.Reported };
    }

    /// <summary>Names the messages in the log.</summary>
    public string Subject(string queue) => Messages.Count switch
    {
        0 => queue,
        1 => Messages[0].ToString(),
        _ => $"a batch of {Messages.Count} messages of {queue}",
    };

    /// <summary>Returns the line for the log, unless the attempt went well.</summary>
    public string? Describe(string queue)
    {
        var subject = Subject(queue);
        var reason = Error?.Message ?? "the handler has rolled back";
        // Handfast's own exceptions have the advice already.
        reason = Error is HandfastException ? reason : Reported?.WithAdvice(reason) ?? reason;
        return Result switch
        {
            AttemptResult.Committed when Error is not null => $"{subject} has failed after its commit: {reason}",
            AttemptResult.Declined when Verdict.RequestedBy(Error) is { } requested =>
                $"{subject} is {(requested.Blame == Blame.Reject ? "rejected" : "delayed")}: {requested.Reason}",
            AttemptResult.Split => $"{subject} is repeated singly: {reason}",
            AttemptResult.Failed => $"{subject} has failed: {reason}",
            AttemptResult.Empty or AttemptResult.Committed => null,
            _ => $"{subject}: {reason}",
        };
    }
}
