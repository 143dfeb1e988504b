using System.Data.Common;

namespace Handfast;

/// <summary>Whether a rollback counts against the received messages, and why (P22, P103).</summary>
/// <remarks>The server replaces the blame if there are <see cref="Facts"/>.</remarks>
internal sealed record Verdict(Blame Blame, string Reason)
{
    public const string Hidden = "the text is hidden, because it may quote an encrypted message";

    /// <summary>The client infers an outage or a conflict. Programs cannot give this blame.</summary>
    public const Blame Outage = (Blame)Wire.BlameKind.Outage;

    /// <summary>The server reads 16 causes, among which lost connections and the rollback's errors need room.</summary>
    private const int ErrorsMax = 8;

    public static readonly Verdict None = new(Blame.None, "");

    /// <summary>Whether the program has chosen it, with an exception that exists for this purpose.</summary>
    public bool IsRequested { get; private init; }

    /// <summary>Whether the server counts or delays the messages, so that the failure cannot recur at once.</summary>
    public bool AffectsMessages => Blame is not (Blame.None or Outage);

    /// <summary>Whether the server has answered that it spaces the retries, after an error of the schema.</summary>
    public bool IsDelayed { get; private init; }

    /// <summary>Whether the server has answered that the work has lost against concurrent work.</summary>
    public bool IsConflict { get; private init; }

    /// <summary>Whether the same work may succeed later, unless the server has answered otherwise.</summary>
    public bool IsRetryable { get; private init; } = true;

    /// <summary>Whether it is an outage other than an error of the schema.</summary>
    public bool IsPassing => Blame == Outage && !IsDelayed;

    /// <summary>The errors of databases, as <c>DatabaseError</c>.</summary>
    public List<Proto> Facts { get; init; } = [];

    private string Advice { get; init; } = "";

    private long? RetryAfterMs { get; init; }

    /// <summary>Returns the verdict of a rejection or a delayed retry among the error's causes, or null.</summary>
    public static Verdict? RequestedBy(Exception? error) =>
        Causes(error).FirstOrDefault(each => each is RejectException or RetryAfterException) switch
        {
            RejectException reject => new(Blame.Reject, reject.Message) { IsRequested = true },
            RetryAfterException retry =>
                new(Blame.Unknown, retry.Message) { IsRequested = true, RetryAfterMs = Clock.WaitMs(retry.Delay) },
            _ => null,
        };

    /// <summary>Describes the exception that has ended a transaction, after the databases have rolled back.</summary>
    /// <param name="error">The exception, or null if none is known.</param>
    /// <param name="step">The step in which it has occurred.</param>
    /// <param name="resources">The databases of the transaction.</param>
    /// <param name="losses">The facts of their lost connections.</param>
    /// <param name="hidesText">A received message was encrypted, so the text must not reach the server (S24).</param>
    /// <param name="countsCancellation">See <see cref="Work.IsOfWorker"/>.</param>
    public static Verdict Of(
        Exception? error,
        Step step,
        List<Enlisted> resources,
        List<Proto> losses,
        bool hidesText,
        bool countsCancellation = false)
    {
        var causes = Causes(error).ToList();
        // A join has asked for its own verdict, and its errors tell nothing about the messages.
        var failures = causes.Exists(each => each is JoinException) ? [] : DatabaseError.AllIn(error).ToList();
        // The refusal may come from another queue manager, or from a request outside of the transaction (P227).
        var missing = causes.Where(each => each is RefusedException { Code: RefusalCode.QueueNotFound })
            .Select(_ => new Proto().Number(Wire.DatabaseError.Condition, Wire.DatabaseErrorCondition.Schema));
        var outage = causes.FindLast(IsOutage);
        var verdict = RequestedBy(error) ?? error switch
        {
            _ when outage is not null => new(Outage, Describe(outage)),
            // A cancellation is the program's own wish.
            _ when causes.Exists(IsCancellation) && !countsCancellation && losses.Count == 0 => None,
            not null => new(Blame.Unknown, Describe(failures.FirstOrDefault()?.Cause ?? error)),
            // The program may have failed to connect. Without a reason, nothing counts while a database is down.
            null => new(Blame.Unknown, resources.Count > 0 ? "the transaction was disposed without a commit" : ""),
        };
        var facts = failures.Select(each => each.Encode(step, resources, hidesText)).Take(ErrorsMax);
        return verdict with { Facts = [.. facts, .. losses, .. missing] };

        string Describe(Exception cause) =>
            Location.Add(hidesText ? WithoutText(cause) : $"{cause.GetType()}: {cause.Message}", causes);
    }

    /// <summary>Returns the error and its causes, because a library may wrap the driver's exception.</summary>
    public static IEnumerable<Exception> Causes(Exception? error) => error switch
    {
        null => [],
        AggregateException several => [error, .. several.InnerExceptions.SelectMany(Causes)],
        _ => [error, .. Causes(error.InnerException)],
    };

    /// <summary>Returns whether a request or a join has failed in a way that no message has caused.</summary>
    public static bool IsOutage(Exception error) => error switch
    {
        RefusedException refused => refused.IsRetryable || refused.MayHaveHappened,
        JoinException join => !join.IsMisuse,
        _ => error is RequestException or OutcomeUnknownException or HandfastException { IsRetryable: true },
    };

    /// <summary>HttpClient reports its timeout as a cancellation, and one message can cause that every time.</summary>
    private static bool IsCancellation(Exception error) =>
        error is OperationCanceledException { InnerException: not TimeoutException };

    /// <summary>
    /// Returns the verdict for a batch, in which most messages may be good. The first count in <c>abandoned</c> delays
    /// no message, and makes the server hand out each one alone (Q30). The bad one then gets the full blame.
    /// </summary>
    public Verdict ForBatch() => Blame is Blame.Message or Blame.Reject
        ? this with { Blame = Blame.Unknown, Reason = $"its batch failed: {Reason}" }
        : this;

    /// <summary>Returns the verdict for a statement of Handfast, whose refusal no message has caused.</summary>
    public Verdict OfOwnStatement() => new(IsPassing ? Outage : Blame is Blame.None ? Blame : Blame.Unknown, Reason);

    /// <summary>Keeps the facts, from which the server may learn that rows are stored.</summary>
    public Verdict WithoutBlame() => None with { Facts = Facts };

    public Proto Encode() => new Proto().Number(Wire.Blame.Kind, (int)Blame)
        .Text(Wire.Blame.Error, Blame is Blame.None ? null : Location.Shortened(Reason))
        .ExplicitNumber(Wire.Blame.RetryAfterMs, RetryAfterMs).Messages(Wire.Blame.Causes, Facts);

    /// <summary>Takes the server's verdict from a response, if that has one.</summary>
    public Verdict DecidedBy(Fields? answer) =>
        answer?.Is(Wire.Reply.Outcome) == true && answer.Has(Wire.TransactionOutcome.Blame)
            ? this with
            {
                Blame = (Blame)answer.Message(Wire.TransactionOutcome.Blame).Number(Wire.Blame.Kind),
                IsDelayed = answer.Flag(Wire.TransactionOutcome.Delayed),
                IsConflict = answer.Flag(Wire.TransactionOutcome.Conflict),
                IsRetryable = answer.Flag(Wire.TransactionOutcome.Retryable),
                Advice = answer.Text(Wire.TransactionOutcome.Advice),
            }
            : this;

    /// <summary>Asks for the verdict that a rollback would get.</summary>
    public async Task<Verdict> ClassifyAsync(Session session) => Facts.Count == 0 ? this : DecidedBy(await session
        .AskOrCloseAsync(Ask.Classify, new Proto().Message(Wire.Classify.Blame, Encode())).ConfigureAwait(false));

    public string WithAdvice(string text) => Advice.Length > 0 ? $"{text}; {Advice}" : text;

    /// <summary>Returns the error's type and code. The errors of verifying and decrypting quote only headers.</summary>
    private static string WithoutText(Exception error) => error switch
    {
        BadSignatureException or BadEncryptionException => error.Message,
        DbException when DatabaseError.In(error) is { } failure =>
            $"{error.GetType()} {failure.Number ?? failure.State}: {Hidden}",
        _ => $"{error.GetType()}: {Hidden}",
    };
}
