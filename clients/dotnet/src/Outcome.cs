namespace Handfast;

/// <summary>The kinds of outcomes.</summary>
public enum OutcomeState
{
    /// <summary>The transaction has not ended yet. Ask again.</summary>
    Undecided = Wire.TransactionOutcomeKind.Undecided,

    /// <summary>The transaction has committed.</summary>
    Committed = Wire.TransactionOutcomeKind.Committed,

    /// <summary>The transaction was rolled back.</summary>
    RolledBack = Wire.TransactionOutcomeKind.RolledBack,

    /// <summary>A resource has ended its branch otherwise than the coordinator decided.</summary>
    Heuristic = Wire.TransactionOutcomeKind.Heuristic,

    /// <summary>The transaction ended too long ago for its outcome to be retained.</summary>
    Forgotten = Wire.TransactionOutcomeKind.Forgotten,
}

/// <summary>How a transaction has ended.</summary>
/// <param name="State">The outcome.</param>
/// <param name="Reason">The reason for a rollback or a heuristic outcome, or an empty string.</param>
public sealed record Outcome(OutcomeState State, string Reason)
{
    /// <summary>How long the server waits for a decision before it answers.</summary>
    internal const long WaitMs = 5_000;

    internal static readonly Outcome Committed = new(OutcomeState.Committed, "");
    internal static readonly Outcome Undecided = new(OutcomeState.Undecided, "");

    /// <summary>The database's transaction that has the early marker is still open.</summary>
    internal bool IsDatabaseOpen { get; private init; }

    /// <summary>The database has committed without a prepare, and the received messages are dead letters.</summary>
    internal bool HasStoredRows { get; private init; }

    internal static async Task<Outcome> AskAsync(Server server, string id, long waitMs, CancellationToken token)
    {
        var request = new Proto().Text(Wire.AskOutcome.Gtrid, id)
            .Number(Wire.AskOutcome.WaitMs, Math.Max(0, Math.Min(WaitMs, waitMs)));
        var ask = server.WithAsync(session => session.AskAsync(Ask.AskOutcome, request, 2 * WaitMs), token);
        return Of(await ask.ConfigureAwait(false));
    }

    internal static Outcome Of(Fields answer) => KindOf(answer) with
    {
        IsDatabaseOpen = answer.Flag(Wire.TransactionOutcome.DatabaseOpen),
        HasStoredRows = answer.Flag(Wire.TransactionOutcome.RowsStored),
    };

    private static Outcome KindOf(Fields answer) => (OutcomeState)answer.Number(Wire.TransactionOutcome.Kind) switch
    {
        OutcomeState.Committed => Committed,
        OutcomeState.RolledBack => new(OutcomeState.RolledBack, answer.Text(Wire.TransactionOutcome.Reason)),
        OutcomeState.Heuristic => new(OutcomeState.Heuristic, answer.Number(Wire.TransactionOutcome.Heuristic) switch
        {
            Wire.Heuristic.Commit => "heuristic commit",
            Wire.Heuristic.Rollback => "heuristic rollback",
            Wire.Heuristic.Mixed => "heuristic mixed",
            _ => "heuristic hazard",
        }),
        OutcomeState.Forgotten => new(OutcomeState.Forgotten, ""),
        _ => new(OutcomeState.Undecided, answer.Text(Wire.TransactionOutcome.Reason)),
    };
}
