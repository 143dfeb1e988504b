namespace Handfast;

/// <summary>Commits or rolls back one transaction.</summary>
/// <remarks>
/// A commit has four steps.
/// <list type="number">
/// <item>The client finishes all branches: two-phase databases prepare, the last resource writes its marker row, and
/// the branches at other queue managers end. Any failure rolls everything back.</item>
/// <item>The client requests the commit. Without a last resource, the response is the outcome. A last resource that is
/// the only branch finishes after this request, during the coordinator's fsync.</item>
/// <item>The coordinator records that the last resource decides, and responds with <c>Go</c> (P11). The client commits
/// at that database, which is the decision.</item>
/// <item>The client reports the result. If that is uncertain, the coordinator queries the database (P12).</item>
/// </list>
/// In an <see cref="Enclosure"/>, <see cref="PrepareAsync"/> takes the steps up to <c>Go</c>, and the framework
/// commits. With an early marker, a rollback only asks: the coordinator answers with what it finds in the database.
/// </remarks>
/// <param name="taken">The session, or null if the transaction has taken none.</param>
/// <param name="id">The transaction's ID, or null if it has never begun.</param>
/// <param name="databases">The databases that have joined.</param>
/// <param name="remotes">The other queue managers that have joined.</param>
/// <param name="enclosure">The framework's transaction, if there is one.</param>
/// <param name="hasBatch">Whether one receive has returned several messages.</param>
/// <param name="isShared">Whether it has a dependent or a participant.</param>
/// <param name="describe">Returns the verdict that the client proposes for an error, with its facts.</param>
internal sealed class Ending(
    Session? taken,
    string? id,
    List<DatabaseBranch> databases,
    List<RemoteBranch> remotes,
    Enclosure? enclosure,
    bool hasBatch,
    bool isShared,
    Func<Exception?, Step, Verdict> describe)
{
    private const string LeaveIt = "leave commit and rollback to Handfast and keep the connection open, or let a "
        + "framework have them with WithinAsync, or with Ambient.Enlist in a TransactionScope";

    private const string DeadLettered =
        "Committed rows stay, nothing was sent, and received messages are dead-lettered";

    /// <summary>The commit request. Once it is made, the coordinator alone decides the other queue managers.</summary>
    private Call? request = enclosure?.Prepare;

    /// <summary>The program's exception that has led to the rollback.</summary>
    private Exception? cause;

    /// <summary>The database may have committed, or may yet commit, although the transaction has rolled back.</summary>
    private bool mayStoreRows;

    private bool isPreparing;

    public Outcome Result { get; private set; } = Outcome.Undecided;

    /// <inheritdoc cref="Work.Reported"/>
    public Verdict? Reported { get; private set; }

    public bool HasRequestedRollback { get; private set; }

    public bool HasCommitted => Result.State == OutcomeState.Committed;

    /// <summary>Whether these steps wait for no outcome, because the database's transaction is still open.</summary>
    public bool IsAhead { get; set; }

    /// <summary>Whether a failure counts against no message, because each is then repeated singly.</summary>
    public bool IsBlameless { get; init; }

    /// <summary>The <c>SendRows</c> of each database that has any.</summary>
    public IEnumerable<Proto> SendRows { get; init; } = [];

    /// <summary>Set if a send has found that a database's transaction has ended. It holds for any rollback.</summary>
    public Verdict? Rejection { get; init; }

    /// <summary>Whether the commit may return once its only database has committed.</summary>
    public bool MayReportAhead { get; set; }

    /// <inheritdoc cref="Work.Report"/>
    public Call? Report { get; private set; }

    private Session Session => taken!;

    private bool HasEarlyMarker => enclosure is not null || databases.Exists(each => each.HasEarlyMarker);

    /// <summary>Returns the closing statements of the enclosure. After an error, the end must still follow.</summary>
    public async Task<List<string>> PrepareAsync(List<Proto> sends)
    {
        IsAhead = true;
        isPreparing = true;
        await FinishBranchesAsync().ConfigureAwait(false);
        enclosure!.Prepare = await RequestCommitAsync(sends).ConfigureAwait(false);
        try
        {
            var answer = await Session.AnswerAsync(enclosure.Prepare, Session.AnsweredWithin).ConfigureAwait(false);
            return answer.Is(Wire.Reply.Go) ? answer.Texts(Wire.Go.Sql) : throw NotCommitted(Outcome.Of(answer), null);
        }
        catch (RefusedException error) when (error.Code == RefusalCode.MarkerAbsent)
        {
            // A thread that has rolled the database back may end the transaction before the probe gives its verdict.
            // The server would take a rollback without blame as a rejection (P129).
            enclosure.Verdict = new(Verdict.Outage, "the transaction was rolled back during its prepare");
            throw;
        }
    }

    public async Task CommitAsync(List<Proto> sends)
    {
        try
        {
            Result = id is null ? Outcome.Committed
                : await (enclosure is null ? DecideAsync(sends) : ReportAsync(isCertain: false)).ConfigureAwait(false);
            if (!HasCommitted)
            {
                throw NotCommitted(Result, null);
            }
        }
        catch (RolledBackException) when (!HasEarlyMarker)
        {
            // A coordinator that restarted before it prepared these branches does not know them.
            await RollBackRemotesAsync(Verdict.None).ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>Hands the branches of a dependent to the coordinator (P106).</summary>
    public async Task FinishAsync(long dependent)
    {
        await FinishBranchesAsync().ConfigureAwait(false);
        try
        {
            var finish = ListPrepared(
                new Proto().Text(Wire.FinishDependent.Gtrid, id).Number(Wire.FinishDependent.Dependent, dependent),
                Wire.FinishDependent.Prepared);
            await Session.AskAsync(Ask.FinishDependent, finish, Session.AnsweredWithin).ConfigureAwait(false);
            Result = Outcome.Committed;
        }
        catch (RequestException error) when (error.MayHaveHappened)
        {
            error.ForbidRetry("the finish may have taken effect");
            throw;
        }
        catch (RequestException error)
        {
            throw await RefusedAsync(error).ConfigureAwait(false);
        }
    }

    /// <summary>Rolls back the databases first, so that their rows are free when the messages are back.</summary>
    public async Task RollBackAsync(Func<Verdict> verdict)
    {
        // The coordinator sees whether a connection with an early marker has committed before it was closed.
        await RejectIfGivenAwayAsync(sparesEarlyMarker: true).ConfigureAwait(false);
        await RollBackDatabasesAsync().ConfigureAwait(false);
        var given = verdict();
        await ((Rejection ?? enclosure?.Verdict) is { } found && (IsBlameless || given.Blame != Blame.Reject)
            ? TellAllAsync(found)
            : TellAsync(given)).ConfigureAwait(false);
    }

    /// <summary>Rolls back at the program's wish, and throws if the database has committed.</summary>
    public async Task GiveUpAsync(Func<Verdict> verdict, Exception? cause)
    {
        this.cause = cause;
        await RollBackAsync(verdict).ConfigureAwait(false);
        if (HasCommitted)
        {
            var text = $"transaction {id} has committed with its database, so do not repeat its work";
            throw new InvalidOperationException(cause is null ? text : $"{text}; afterwards: {cause.Message}", cause);
        }
        LimitRetry(cause as HandfastException);
    }

    /// <summary>Withdraws an error's advice to retry if rows may be stored.</summary>
    public void LimitRetry(HandfastException? error)
    {
        if (mayStoreRows && error is { IsRetryable: true })
        {
            error.ForbidRetry("the database's transaction is not known to have rolled back");
        }
    }

    /// <summary>Rolls back at the queue managers.</summary>
    public Task TellAsync(Verdict verdict) =>
        TellAllAsync(IsBlameless ? verdict.WithoutBlame() : hasBatch ? verdict.ForBatch() : verdict);

    /// <summary>Releases the connections. Closing them lets the coordinator find an unknown outcome (P21).</summary>
    public void Release()
    {
        databases.ForEach(database => database.Release());
        remotes.ForEach(remote => remote.Release());
        if (Result.State == OutcomeState.Undecided && !IsAhead)
        {
            Session.Dispose();
        }
    }

    private async Task<Outcome> DecideAsync(List<Proto> sends)
    {
        var last = databases.Find(each => each.IsLast);
        // Another queue manager can only record the blame before it prepares, so a failure must be found first (P22).
        // An early marker is checked first too, because the request would make a partial commit count as the whole.
        // A refusal of a dependent or a participant would return the messages before they can be rejected.
        var isEarly = last is { HasEarlyMarker: false } && databases.Count == 1 && remotes.Count == 0 && !isShared;
        await (isEarly ? RejectIfGivenAwayAsync() : FinishBranchesAsync()).ConfigureAwait(false);
        var told = Outcome.Undecided;
        try
        {
            request = await RequestCommitAsync(sends).ConfigureAwait(false);
            if (isEarly)
            {
                await FinishBranchesAsync().ConfigureAwait(false);
            }
            var answer = await Session.AnswerAsync(request, Session.AnsweredWithin).ConfigureAwait(false);
            if (answer.Is(Wire.Reply.Go) && last is not null)
            {
                return await CommitAtAsync(last, answer.Texts(Wire.Go.Sql), answer.Flag(Wire.Go.Verifies))
                    .ConfigureAwait(false);
            }
            told = answer.Is(Wire.Reply.Go) ? told : Outcome.Of(answer);
        }
        catch (RequestException error)
        {
            if (!error.MayHaveHappened && error is not RefusedException { Code: RefusalCode.CommitUnderWay })
            {
                throw await RefusedAsync(error).ConfigureAwait(false);
            }
        }
        // No Go has come, and a late one is ignored: the last resource rolls back (P21).
        await RollBackDatabasesAsync().ConfigureAwait(false);
        if (HasEarlyMarker)
        {
            // The response was made while the marker row was open.
            await TellAllAsync(new(Verdict.Outage, told.Reason)).ConfigureAwait(false);
            return Result;
        }
        told = await SettledAsync(told, Clock.Now + Session.Patience).ConfigureAwait(false);
        return told.State == OutcomeState.Committed && last is not null
            ? new(OutcomeState.Heuristic, $"{last.Name} has not committed")
            : told;
    }

    private async Task<Outcome> CommitAtAsync(DatabaseBranch last, List<string> probes, bool serverVerifies)
    {
        if (await Tasks.FailureOfAsync(() => last.CommitAsync(probes)).ConfigureAwait(false) is { } error)
        {
            await RollBackDatabasesAsync().ConfigureAwait(false);
            var verdict = describe(error, Step.Commit);
            var failure = WithUndoErrors(IsBlameless ? verdict.WithoutBlame() : verdict);
            Result = await ReportAsync(isCertain: false, failure: failure).ConfigureAwait(false);
            return Result is { State: OutcomeState.RolledBack, HasStoredRows: false }
                ? throw Failed(last, error, Reported!)
                : Result;
        }
        var told = await ReportAsync(isCertain: true, mustWait: serverVerifies).ConfigureAwait(false);
        return told.State != OutcomeState.RolledBack ? told
            : serverVerifies ? new(told.State, $"{last.Name} could not commit: its standby did not get the commit")
            : new(OutcomeState.Heuristic, $"{last.Name} has committed, and the coordinator has rolled back");
    }

    private Task<Call> RequestCommitAsync(List<Proto> sends) => Session.StartAsync(
        Ask.Commit,
        ListPrepared(new Proto().Text(Wire.Commit.Gtrid, id), Wire.Commit.Prepared)
            .Messages(Wire.Commit.Messages, sends).Messages(Wire.Commit.SendRows, SendRows));

    /// <summary>Unless the database's commit is certain, the coordinator reads the marker row (P12).</summary>
    private async Task<Outcome> ReportAsync(bool isCertain, bool mustWait = false, Verdict? failure = null)
    {
        var mayGoOn = !mustWait && (enclosure?.AllowsReportAhead ?? isCertain);
        if (mayGoOn && await TryReportAheadAsync().ConfigureAwait(false))
        {
            return Outcome.Committed;
        }
        var until = Clock.Now + Session.Patience;
        var report = new Proto().Text(Wire.ReportOutcome.Gtrid, id).Flag(Wire.ReportOutcome.Committed, isCertain)
            .Message(Wire.ReportOutcome.Blame, failure?.Encode());
        // A report over another session decides nothing (P11). The coordinator asks the database itself.
        var answer = await Session.AskOrCloseAsync(Ask.ReportOutcome, report).ConfigureAwait(false);
        Reported = failure?.WithoutBlame().DecidedBy(answer);
        return await SettledAsync(answer is null ? Outcome.Undecided : Outcome.Of(answer), until).ConfigureAwait(false);
    }

    /// <summary>Other branches commit after the report, so the next transaction could miss their work.</summary>
    private async Task<bool> TryReportAheadAsync()
    {
        if (!MayReportAhead || isShared || remotes.Count > 0 || databases.Exists(each => !each.IsLast))
        {
            return false;
        }
        try
        {
            var report = new Proto().Text(Wire.ReportOutcome.Gtrid, id)
                .Flag(Wire.ReportOutcome.Committed, true).Flag(Wire.ReportOutcome.Ahead, true);
            Report = await Session.StartAsync(Ask.ReportOutcome, report).ConfigureAwait(false);
            return true;
        }
        catch (RequestException)
        {
            return false;
        }
    }

    private NotCommittedException NotCommitted(Outcome told, Exception? error) => told switch
    {
        { HasStoredRows: true } => new RolledBackException(
            "the database has committed before Handfast had prepared. Its rows are stored, nothing was sent, and "
            + $"received messages are dead-lettered; {(enclosure is null ? LeaveIt : "commit only after the work")}",
            id,
            isRetryable: false,
            error),
        { State: OutcomeState.RolledBack } =>
            new RolledBackException($"rolled back: {told.Reason}", id, !told.IsDatabaseOpen, error),
        { State: OutcomeState.Heuristic } => new HeuristicException(id!, told.Reason),
        _ => new OutcomeUnknownException(id!, Session.Server, told.Reason, error),
    };

    /// <summary>Polls the coordinator until the transaction is decided, or waits for a framework.</summary>
    private async Task<Outcome> SettledAsync(Outcome told, long until)
    {
        for (long pause = 0; told.State == OutcomeState.Undecided; pause = Session.Server.NextPause(pause))
        {
            if ((told.IsDatabaseOpen && enclosure is not null) || (pause > 0 && Clock.Now + pause >= until))
            {
                break;
            }
            await Signal.PauseAsync(pause, default).ConfigureAwait(false);
            try
            {
                told = await Outcome.AskAsync(Session.Server, id!, until - Clock.Now, default).ConfigureAwait(false);
            }
            catch (RequestException error)
            {
                if (!error.IsRetryable)
                {
                    break;
                }
            }
        }
        return told;
    }

    private Proto ListPrepared(Proto into, TextField field) =>
        databases.Where(each => !each.IsLast).Aggregate(into, (list, each) => list.Text(field, each.Name));

    private async Task FinishBranchesAsync()
    {
        await RejectIfGivenAwayAsync().ConfigureAwait(false);
        foreach (var database in databases)
        {
            if (await Tasks.FailureOfAsync(database.CloseAsync).ConfigureAwait(false) is { } error)
            {
                await RollBackDatabasesAsync().ConfigureAwait(false);
                var verdict = describe(cause = error, Step.Close);
                await TellAsync(verdict with { Reason = $"{database.Name} could not commit: {verdict.Reason}" })
                    .ConfigureAwait(false);
                throw Failed(database, error, Reported ?? await verdict.ClassifyAsync(Session).ConfigureAwait(false));
            }
        }
        foreach (var remote in remotes)
        {
            try
            {
                await remote.EndAsync().ConfigureAwait(false);
            }
            catch (RequestException error)
            {
                var text = $"{remote.Name} could not commit: {error.Message}";
                await RollBackAsync(() => new(Verdict.Outage, text)).ConfigureAwait(false);
                throw new RolledBackException($"rolled back: {text}", id, isRetryable: true, error);
            }
        }
    }

    private async Task<RolledBackException> RefusedAsync(RequestException error)
    {
        var verdict = new Verdict(Verdict.IsOutage(error) ? Verdict.Outage : Blame.Unknown, error.Message);
        await RollBackAsync(() => verdict).ConfigureAwait(false);
        return new($"rolled back: {error.Message}", id, error.IsRetryable, error);
    }

    /// <summary>A batch may succeed without the message that has caused its failure.</summary>
    private RolledBackException Failed(DatabaseBranch database, Exception error, Verdict decided) => new(
        decided.WithAdvice($"rolled back: {database.Name} could not commit: {error.Message}"),
        id,
        decided.IsRetryable || (hasBatch && decided.Blame == Blame.Message),
        error);

    private Verdict WithUndoErrors(Verdict verdict)
    {
        var facts =
            from resource in databases.Select(each => each.Enlisted).Append(enclosure?.Enlisted).OfType<Enlisted>()
            from error in resource.UndoErrors.SelectMany(DatabaseError.AllIn)
            select error.Encode(Step.RollBack, [resource], hidesText: false);
        return verdict with { Facts = [.. verdict.Facts, .. facts] };
    }

    /// <summary>The coordinator rolls back those that have prepared.</summary>
    private async Task RollBackDatabasesAsync()
    {
        foreach (var database in databases)
        {
            await database.RollBackAsync().ConfigureAwait(false);
        }
    }

    private async Task RollBackRemotesAsync(Verdict verdict)
    {
        foreach (var remote in remotes)
        {
            await remote.RollBackAsync(verdict).ConfigureAwait(false);
        }
    }

    /// <summary>Hands the branches to the coordinator, so that their messages wait for its check.</summary>
    private async Task LeaveRemotesAsync()
    {
        foreach (var remote in remotes.Where(each => each.IsActive))
        {
            // After a failure, that queue manager has rolled its branch back, or does so when the session closes.
            await Tasks.FailureOfAsync(remote.EndAsync).ConfigureAwait(false);
        }
    }

    /// <summary>Dead-letters the received messages, because another delivery could write their rows again.</summary>
    private async Task RejectIfGivenAwayAsync(bool sparesEarlyMarker = false)
    {
        if (databases.Find(each => each.IsGivenAway && !(sparesEarlyMarker && each.HasEarlyMarker)) is { } closed)
        {
            await RollBackDatabasesAsync().ConfigureAwait(false);
            var text = "the transaction was ended by the program or its pool, which closed its connection to "
                + $"{closed.Name}, and may have committed. {DeadLettered}; {LeaveIt}";
            await TellAllAsync(new(Blame.Reject, text)).ConfigureAwait(false);
            throw new RolledBackException(text, id, isRetryable: false, cause);
        }
    }

    /// <summary>If the request is lost, the server rolls back when it detects the disconnect.</summary>
    private async Task TellAllAsync(Verdict verdict)
    {
        if (isPreparing && verdict.Blame != Blame.Reject)
        {
            // The messages must not return before the marker row has been checked.
            enclosure!.Verdict = verdict;
            return;
        }
        if (IsBlameless && verdict.Blame is not (Blame.None or Blame.Reject))
        {
            // After an absent marker, the server would take a rollback without blame as a rejection (P129).
            verdict = new(Verdict.Outage, verdict.Reason);
        }
        Result = new(OutcomeState.RolledBack, verdict.Reason);
        Reported = verdict = WithUndoErrors(verdict);
        HasRequestedRollback = true;
        if (request is null)
        {
            await (HasEarlyMarker ? LeaveRemotesAsync() : RollBackRemotesAsync(verdict)).ConfigureAwait(false);
        }
        else
        {
            // The coordinator refuses a rollback between a commit request and its response (P11).
            await request.Ended.WaitAsync(Session.Patience, default).ConfigureAwait(false);
        }
        if (id is null)
        {
            return;
        }
        var until = Clock.Now + Session.Patience;
        var rollback = new Proto().Text(Wire.Rollback.Gtrid, id).Message(Wire.Rollback.Blame, verdict.Encode())
            .Flag(Wire.Rollback.Ahead, IsAhead && HasEarlyMarker);
        var answer = await Session.AskOrCloseAsync(Ask.Rollback, rollback).ConfigureAwait(false);
        Reported = verdict.DecidedBy(answer);
        if (!IsAhead && HasEarlyMarker)
        {
            await FollowMarkerAsync(answer, verdict, until).ConfigureAwait(false);
        }
        if (Reported.Blame == Blame.Reject && verdict.Blame != Blame.Reject && !HasCommitted)
        {
            var text = $"{Reported.WithAdvice(cause?.Message ?? verdict.Reason)}. {DeadLettered}";
            throw new RolledBackException(text, id, isRetryable: false, cause);
        }
    }

    /// <summary>Learns what the coordinator has found in the database after a rollback.</summary>
    private async Task FollowMarkerAsync(Fields? answer, Verdict verdict, long until)
    {
        var isAnswered = answer?.Is(Wire.Reply.Outcome) == true;
        if (isAnswered || request is not null || enclosure is not null || remotes.Count > 0)
        {
            var told = await SettledAsync(isAnswered ? Outcome.Of(answer!) : Outcome.Undecided, until)
                .ConfigureAwait(false);
            // Without a commit request, the rollback is certain, and only the fate of the rows is not.
            Result = request is not null || told.State == OutcomeState.RolledBack ? told : Result;
            mayStoreRows = told.IsDatabaseOpen || told.State != OutcomeState.RolledBack;
            if (!isAnswered && !mayStoreRows && !told.HasStoredRows)
            {
                // A coordinator that has restarted does not know these branches.
                await RollBackRemotesAsync(verdict).ConfigureAwait(false);
            }
        }
        if (Result.HasStoredRows || Result.State is not (OutcomeState.Committed or OutcomeState.RolledBack))
        {
            throw NotCommitted(Result, cause);
        }
    }
}
