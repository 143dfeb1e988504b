namespace Handfast;

/// <summary>
/// Throw it in a handler or in <c>RunAsync</c> to roll back, and to dead-letter the message at once. The messages of a
/// batch are redelivered one at a time instead, so that only the bad one is rejected.
/// </summary>
/// <param name="reason">The error that the dead letter shows.</param>
/// <param name="innerException">The cause, which stays in this process.</param>
public sealed class RejectException(string reason, Exception? innerException = null)
    : Exception(Check.NotNull(reason, nameof(reason)), innerException);

/// <summary>
/// Throw it in a handler or in <c>RunAsync</c> to roll back, and to get the transaction's messages again after a delay.
/// This counts no failure, and later messages of the same order key wait.
/// </summary>
/// <param name="delay">From zero to 365 days.</param>
/// <param name="innerException">The cause, which stays in this process.</param>
public sealed class RetryAfterException(TimeSpan delay, Exception? innerException = null)
    : Exception(null, innerException)
{
    /// <summary>The time until the next delivery.</summary>
    public TimeSpan Delay { get; } = delay >= TimeSpan.Zero && delay <= TimeSpan.FromDays(365)
        ? delay
        : throw new ArgumentOutOfRangeException(nameof(delay), $"delay must be from 0 to 365 days, not {delay}");

    /// <inheritdoc/>
    public override string Message =>
        FormattableString.Invariant($"the handler asked for a retry after {Delay.TotalSeconds:0.###}s");
}
