namespace Handfast;

/// <summary>What follows a consumer's transaction. By default, it receives at once.</summary>
/// <param name="Failures">The transactions in a row that have ended in an outage or an error of the schema.</param>
/// <param name="PauseMs">The longest pause before the next receive.</param>
/// <param name="Fails">Whether the worker ends with the error instead.</param>
internal readonly record struct ConsumerAction(int Failures, long PauseMs = 0, bool Fails = false);

/// <summary>How many calls of a handler share the next transaction, for all of its consumers.</summary>
/// <param name="Options">The handler's options.</param>
/// <param name="TimeFactor">See <see cref="Group.TimeFactor"/>.</param>
internal sealed record GroupSize(HandlerOptions Options, int TimeFactor)
{
    public int Size { get; init; } = 1;

    /// <summary>The messages of failed groups that have yet to run singly.</summary>
    public int Singles { get; init; }

    /// <summary>The moving average of a call's duration.</summary>
    public double? CallMs { get; init; }

    public (int Size, long At, long StepMs)? Failure { get; init; }

    public int Next => Singles > 0 ? 1 : Size;

    /// <summary>The time that a group is sized for. It leaves most of a short timeout to the last call.</summary>
    public double WorkMs => Math.Min(200, Options.Timeout.TotalMilliseconds / 10) * TimeFactor;

    /// <summary>The time after which a group starts no call.</summary>
    public double WorkMaxMs => 3 * WorkMs;
}

/// <summary>The decisions that the workers of all languages share. The conformance suite has their vectors.</summary>
internal static class Policy
{
    private const long PauseMinMs = 100;
    private const long PauseMaxMs = 5_000;

    /// <summary>So many failures in a row end a run that is meant to empty the queues.</summary>
    private const int FailuresMax = 5;

    /// <summary>So does a delayed message after this time without a success.</summary>
    private const long DelayedForMaxMs = 15_000;

    private const int Growth = 4;

    /// <summary>After a failure, growing by one call takes so many times the failed group's duration.</summary>
    private const int RecoveryFactor = 20;
    private const long RecoveryMinMs = 1_000;

    public static ConsumerAction NextAction(
        ConsumerAction last, AttemptResult ending, bool isOtherMessage, bool untilEmpty, long delayedForMs) =>
        ending switch
        {
            AttemptResult.Delayed => new(last.Failures, Fails: untilEmpty && delayedForMs >= DelayedForMaxMs),
            not AttemptResult.Outage => default,
            _ when untilEmpty && last.Failures + 1 >= FailuresMax => new(last.Failures + 1, Fails: true),
            _ when isOtherMessage || last.PauseMs == 0 => new(last.Failures + 1, PauseMinMs),
            _ => new(last.Failures + 1, Math.Min(PauseMaxMs, 2 * last.PauseMs)),
        };

    public static GroupSize NextGroupSize(GroupSize last, int calls, long tookMs, bool hasCommitted, long now)
    {
        var singles = calls == 1 ? Math.Max(0, last.Singles - 1) : last.Singles;
        if (!hasCommitted)
        {
            var stepMs = Math.Max(RecoveryMinMs * last.TimeFactor, RecoveryFactor * tookMs);
            return calls == 1
                ? last with { Singles = singles }
                : last with { Size = 1, Singles = singles + calls, Failure = (calls, now, stepMs) };
        }
        var each = (double)tookMs / calls;
        var callMs = last.CallMs is { } earlier ? earlier + ((each - earlier) / 4) : each;
        var recovered = last.Failure is var (failed, at, step) ? (failed / 2) + ((now - at) / step) : int.MaxValue;
        var limit = Math.Min(Math.Min(last.Options.CommitEvery, recovered), last.WorkMs / callMs);
        var size = Math.Max(1, (int)Math.Min(limit, Math.Max(last.Size, Growth * calls)));
        return last with { Size = size, Singles = singles, CallMs = callMs };
    }
}
