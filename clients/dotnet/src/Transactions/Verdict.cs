using System.Data.Common;

namespace Handfast;

/// <summary>Whether a rollback counts against the received messages, and why (P22, P103).</summary>
internal sealed record Verdict(Blame Blame, string Reason)
{
    public const string Hidden = "the text is hidden, because it may quote an encrypted message";

    public static readonly Verdict None = new(Blame.None, "");

    private const int ReasonBytesMax = 2 << 10;

    public static string Shortened(string reason)
    {
        var bytes = Bytes.Of(reason);
        var length = Math.Min(bytes.Length, ReasonBytesMax);
        while (length < bytes.Length && (bytes[length] & 0xC0) == 0x80)
        {
            length--;
        }
        return Bytes.Text(Bytes.Slice(bytes, 0, length));
    }

    /// <summary>Judges the exception that has ended a transaction, after the databases have rolled back.</summary>
    /// <param name="error">The exception, or null if none is known.</param>
    /// <param name="databases">The databases that had joined.</param>
    /// <param name="receivedBytes">The size of the received bodies.</param>
    /// <param name="hidesText">A received message was encrypted, so the text must not reach the server (S24).</param>
    public static Verdict Of(Exception? error, List<DatabaseBranch> databases, long receivedBytes, bool hidesText)
    {
        var causes = Causes(error).ToList();
        var failures = causes.OfType<DbException>().Select(DatabaseError.Of).ToList();
        var lost = databases.FindAll(each => each.IsLost);
        if (failures.Find(failure => databases.Except(lost).Any(each => each.Blames(failure))) is { Cause: var blamed })
        {
            return new(Blame.Message, hidesText ? WithoutText(blamed) : blamed.Message);
        }
        var isDown = lost.Count > 0 || causes.Exists(IsOutage);
        // MariaDB drops the connection at a statement that is too large. Escaping can double the size of a value.
        var isTooLarge = lost.Exists(each => 2 * receivedBytes > each.StatementBytesMax);
        if (isDown && !isTooLarge && !failures.Exists(failure => failure.IsSessionLimit))
        {
            return None;
        }
        if (error is not null)
        {
            return new(Blame.Unknown, hidesText ? WithoutText(error) : $"{error.GetType()}: {error.Message}");
        }
        // The application may have failed to connect. Without a reason, nothing counts while a database is down.
        return new(Blame.Unknown, databases.Count > 0 ? "the transaction was disposed without a commit" : "");
    }

    /// <summary>Returns the error and its causes, because a library may wrap the driver's exception.</summary>
    public static IEnumerable<Exception> Causes(Exception? error) => error switch
    {
        null => [],
        AggregateException several => [error, .. several.InnerExceptions.SelectMany(Causes)],
        _ => [error, .. Causes(error.InnerException)],
    };

    /// <summary>Returns whether the error tells of an outage or a shutdown, which no message has caused.</summary>
    public static bool IsOutage(Exception error) => error switch
    {
        RefusedException refused => refused.IsRetryable || refused.MayHaveHappened,
        RequestException or OutcomeUnknownException or JoinException or HandfastException { IsRetryable: true } => true,
        DbException failure => DatabaseError.Of(failure).IsOutage,
        // HttpClient reports its timeout as a cancellation, and one message can cause that every time.
        OperationCanceledException => error.InnerException is not TimeoutException,
        _ => false,
    };

    /// <summary>
    /// Returns the verdict for a batch, in which most messages may be good. The first count in <c>abandoned</c> delays
    /// no message, and makes the server hand out each one alone (Q30). The bad one then gets the full blame.
    /// </summary>
    public Verdict ForBatch() =>
        Blame is Blame.Message or Blame.Reject ? new(Blame.Unknown, $"its batch failed: {Reason}") : this;

    public Proto Encode() => new Proto().Number(Wire.Blame.Kind, (int)Blame)
        .Text(Wire.Blame.Error, Blame == Blame.None ? null : Shortened(Reason));

    /// <summary>Returns the error's type and code. The errors of verifying and decrypting quote only headers.</summary>
    private static string WithoutText(Exception error) => error switch
    {
        BadSignatureException or BadEncryptionException => error.Message,
        DbException failure when DatabaseError.Of(failure).Code is { } code => $"{error.GetType()} {code}: {Hidden}",
        _ => $"{error.GetType()}: {Hidden}",
    };
}
