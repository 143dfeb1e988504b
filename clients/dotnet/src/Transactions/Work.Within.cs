namespace Handfast;

/// <summary>The steps of a transaction that runs within an <see cref="Enclosure"/>. Any error dooms it.</summary>
/// <remarks>The program's functions run outside of a turn, because they may call the transaction.</remarks>
internal sealed partial class Work
{
    private const string Within = "the work within the database's transaction";

    private const string RowsMayBeStored = "Later rows may be stored, so any received messages are dead-lettered; run "
        + "all statements in that transaction, and let its errors end the work";

    /// <summary>MariaDB and MySQL refuse this in a transaction. Outside of one it has no effect on a writer.</summary>
    private const string OutsideOnly = "SET TRANSACTION READ WRITE";

    private Enclosure? enclosure;

    /// <summary>Runs a statement in the transaction of a worker's adapter, until the adapter's callback ends.</summary>
    private Func<string, Task>? inAdapter;
    private Task abort = Task.CompletedTask;

    /// <summary>Whether the framework's commit may decide, even after the transaction's timeout.</summary>
    public bool IsPrepared => enclosure?.Prepare is not null;

    private string EndedEarly => $"the transaction at {enclosure!.Resource} has ended before Handfast could prepare";

    public void NoteAdapterReturned() => enclosure!.HasAdapterReturned = true;

    /// <summary>Works in the transaction of a worker's adapter, which gets the script's guards and limits.</summary>
    public async Task WithinAdapterAsync(
        string resource, Func<string, Task> execute, Func<Task> body, CancellationToken token)
    {
        (var isFirst, inAdapter) = (enclosure is null, execute);
        try
        {
            await WithinAsync(resource, execute, () => HandfastClient.WithResultAsync(body()), token)
                .ConfigureAwait(false);
        }
        catch (Exception) when (isFirst && enclosure is { Enlisted: var enlisted })
        {
            await StopAbortsAsync().ConfigureAwait(false);
            await enlisted.UndoAsync(execute).ConfigureAwait(false);
            if ((await enlisted.TryEachAsync(Wire.Script.RollBack, execute).ConfigureAwait(false)).Count > 0)
            {
                await enlisted.TryEachAsync(Wire.Script.Abort, execute).ConfigureAwait(false);
            }
            throw;
        }
        finally
        {
            await StopAbortsAsync().ConfigureAwait(false);
        }
    }

    /// <summary>
    /// Follows the cancellation at a timeout, and ends the adapter's session, so that the handler stores nothing later.
    /// A driver delays or refuses that while the handler runs a statement, which the database's own limit then ends.
    /// </summary>
    public Task AbortAdapterAsync()
    {
        lock (turns)
        {
            return inAdapter is { } execute && cancellation is not null && enclosure is { IsOpened: true } open
                ? abort = Task.Run(() => open.Enlisted.TryEachAsync(Wire.Script.Abort, execute))
                : Task.CompletedTask;
        }
    }

    public async Task<T> WithinAsync<T>(
        string resource, Func<string, Task> execute, Func<Task<T>> body, CancellationToken token, Anchor? anchor = null)
    {
        await OpenAsync(resource, Open, Write, token, anchor).ConfigureAwait(false);
        inEnclosure = execute;
        var result = default(T)!;
        await DoomOnErrorAsync(async () =>
        {
            try
            {
                result = await body().ConfigureAwait(false);
            }
            catch (Exception error) when (enclosure!.Enlisted.IsMysql && Verdict.Causes(error).Any(SuggestsEnd))
            {
                if (await HasNoTransactionAsync(execute).ConfigureAwait(false))
                {
                    throw Reject(error);
                }
                throw;
            }
        }).ConfigureAwait(false);
        await PrepareAsync(execute, execute, anchor).ConfigureAwait(false);
        return result;

        Task Open(Enlisted enlisted) => anchor?.OpenAsync(enlisted) ?? enlisted.OpenAsync(execute);

        Task<bool> Write(List<string> row) => HandfastClient.WithResultAsync(Enclosure.RunAsync(execute, row));
    }

    /// <summary>The same as the whole transaction, whose end waits for no outcome.</summary>
    public async Task<T> OnlyWithinAsync<T>(
        string resource, Func<string, Task> execute, Func<Task<T>> body, CancellationToken token)
    {
        body = InReceiver(resource, execute, body);
        using var anchor = new Anchor(server.Anchors, resource, execute);
        T result;
        try
        {
            result = await WithinAsync(resource, execute, body, token, anchor).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            await EndAsync(isFailure: true, steps =>
            {
                steps.IsAhead = true;
                return steps.RollBackAsync(() => Judge(error));
            }).ConfigureAwait(false);
            if (session is { IsClosed: false })
            {
                // The resource may have been registered anew. This asks on the session that has just become idle.
                _ = server.Anchors.RefreshAsync();
            }
            throw;
        }
        await EndAsync(isFailure: false, steps =>
        {
            steps.IsAhead = true;
            return Task.CompletedTask;
        }).ConfigureAwait(false);
        return result;
    }

    /// <summary>Enlists the resource, and lets <paramref name="open"/> run the opening statements.</summary>
    public Task OpenAsync(
        string resource, Func<Enlisted, Task> open, WriteRow write, CancellationToken token, Anchor? anchor = null) =>
        DoomOnErrorAsync(async () =>
        {
            Enlisted enlisted;
            try
            {
                enlisted = await InTurnAsync(stop => EncloseAsync(resource, anchor, stop), token).ConfigureAwait(false);
            }
            catch (Exception) when (anchor is not null)
            {
                await anchor.UnsetAsync().ConfigureAwait(false);
                throw;
            }
            await open(enlisted).ConfigureAwait(false);
            enclosure!.IsOpened = true;
            AddRowWriter(enlisted, write);
            // A rollback during the insert may have found no marker row, and returned the messages.
            await InTurnAsync(EnterAsync, token).ConfigureAwait(false);
        });

    /// <summary>Hands the decision to the database's transaction.</summary>
    /// <param name="execute">Runs the closing statements.</param>
    /// <param name="probe">Runs a statement on the program's connection if the marker row is missing.</param>
    /// <param name="anchor">The anchor of a client's call.</param>
    public Task PrepareAsync(
        Func<string, Task> execute, Func<string, Task> probe, Anchor? anchor = null) => DoomOnErrorAsync(async () =>
    {
        List<string> closing;
        try
        {
            closing = await InLastTurnAsync(async () =>
            {
                await EnterAsync(CancellationToken.None).ConfigureAwait(false);
                return await NewEnding().PrepareAsync(lastSends).ConfigureAwait(false);
            }).ConfigureAwait(false);
        }
        catch (RefusedException error) when (error.Code == RefusalCode.MarkerAbsent)
        {
            throw await MarkerAbsentAsync(probe, error).ConfigureAwait(false);
        }
        catch (Exception error) when (error is RolledBackException or RefusedException)
        {
            await RejectIfMarkerIsGoneAsync(execute, probe).ConfigureAwait(false);
            throw;
        }
        closing = [.. anchor?.Closing(closing) ?? closing, .. enclosure!.Enlisted.Statements(Wire.Script.Commit)];
        await CloseAsync(execute, probe, closing).ConfigureAwait(false);
        await InLastTurnAsync(() =>
        {
            CheckUsable();
            return Task.FromResult(enclosure!.IsClosed = true);
        }).ConfigureAwait(false);
    });

    /// <summary>
    /// Follows a failure of the prepare, or of an earlier call. The body has returned, perhaps after a hidden rollback,
    /// so this throws if the marker row is gone and the connection works (P129).
    /// </summary>
    private async Task RejectIfMarkerIsGoneAsync(Func<string, Task> execute, Func<string, Task> probe)
    {
        if (enclosure is not { IsOpened: true, Verdict: var before } || before?.Blame == Blame.Reject)
        {
            return;
        }
        try
        {
            try
            {
                var check = new Proto().Text(Wire.CheckMarker.Gtrid, Id).Flag(Wire.CheckMarker.Probes, true);
                var open = await InLastTurnAsync(
                    () => isOver ? throw HasEnded() : session!.AskAsync(Ask.CheckMarker, check, Session.Patience))
                    .ConfigureAwait(false);
                await CloseAsync(execute, probe, open.Texts(Wire.MarkerOpen.Sql)).ConfigureAwait(false);
            }
            catch (RefusedException error) when (error.Code == RefusalCode.MarkerAbsent)
            {
                throw await MarkerAbsentAsync(probe, error).ConfigureAwait(false);
            }
        }
        catch (Exception) when (enclosure.Verdict?.Blame != Blame.Reject)
        {
            // The first failure keeps the blame. A group's has none, which the server would take as a rejection.
            enclosure.Verdict = IsGroup ? enclosure.Verdict : before;
        }
    }

    private async Task CloseAsync(Func<string, Task> execute, Func<string, Task> probe, List<string> closing)
    {
        await CheckNotEndedAsync().ConfigureAwait(false);
        try
        {
            await Enclosure.RunAsync(execute, closing).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            var verdict = await ClassifyAsync(error).ConfigureAwait(false);
            if (enclosure!.Enlisted.NeedsClosing && !verdict.IsPassing
                && !Verdict.Causes(error).Any(each => each is OperationCanceledException or TimeoutException))
            {
                throw await MarkerAbsentAsync(probe, error).ConfigureAwait(false);
            }
            // The server has found the marker row open after the body, so all of the body was in its transaction.
            enclosure.Verdict = verdict.OfOwnStatement();
            var text = $"a statement at {enclosure.Resource} has failed after the prepare: {error.Message}";
            throw new RolledBackException(text, Id, verdict.IsPassing, error);
        }
    }

    /// <summary>The adapter may give its connection to other work next.</summary>
    private Task StopAbortsAsync()
    {
        lock (turns)
        {
            inAdapter = null;
            return abort;
        }
    }

    private Task<Verdict> ClassifyAsync(Exception error) =>
        enclosure!.Enlisted.ClassifyAsync(error, Step.Work, hasCiphertext);

    private async Task<Enlisted> EncloseAsync(string resource, Anchor? anchor, CancellationToken stop)
    {
        if (!isOver && resource.Equals(enclosure?.Resource, StringComparison.OrdinalIgnoreCase))
        {
            const string Text = "WithinAsync was called twice on one transaction; if a framework retries its "
                + "callback, begin the transaction inside of that callback";
            throw new RolledBackException(Text, Id, isRetryable: true, fault?.Error);
        }
        var own = await EnterAsync(stop).ConfigureAwait(false);
        var enlisted = await EnlistAtCoordinatorAsync(resource, Wire.EnlistMarker.Within, stop, anchor)
            .ConfigureAwait(false);
        enclosure = new(enlisted);
        if (anchor is not null)
        {
            await server.Anchors.LearnAsync(own, resource).ConfigureAwait(false);
        }
        return enlisted;
    }

    /// <summary>
    /// Lets an end go first that has waited for the prepare. Its program has given up this call, has probably rolled
    /// the database back, and may be using the connection for other work.
    /// </summary>
    private Task<bool> CheckNotEndedAsync() => InLastTurnAsync(() => isOver ? throw HasEnded() : Task.FromResult(true));

    /// <summary>If the connection still works, statements after a hidden rollback have committed alone.</summary>
    private async Task<RolledBackException> MarkerAbsentAsync(Func<string, Task> probe, Exception cause)
    {
        await CheckNotEndedAsync().ConfigureAwait(false);
        try
        {
            // The closing SQL's violation of a constraint may have aborted the transaction, and the probe with it.
            if (DatabaseError.In(cause)?.HasState("23") != true)
            {
                await probe(enclosure!.Enlisted.Answer.Text(Wire.Enlisted.Probe)).ConfigureAwait(false);
            }
        }
        catch (InvalidOperationException error)
            when (inAdapter is not null && cancellation is null && DatabaseError.In(error) is null)
        {
            // The driver refuses commands in a transaction that the handler has ended.
        }
        catch (Exception error)
        {
            // The server takes a rollback without blame as a rejection here.
            var verdict = await ClassifyAsync(error).ConfigureAwait(false);
            enclosure!.Verdict =
                verdict.Blame == Blame.None ? new(Blame.Unknown, EndedEarly) : verdict.OfOwnStatement();
            return new($"{EndedEarly}: {error.Message}", Id, verdict.IsPassing, error);
        }
        return Reject(cause);
    }

    /// <summary>Whether a client's <c>WithinAsync</c> may have failed because no transaction was open.</summary>
    private static bool SuggestsEnd(Exception error) => error is RolledBackException { IsRetryable: false };

    private async Task<bool> HasNoTransactionAsync(Func<string, Task> execute) =>
        await Tasks.FailureOfAsync(CheckNotEndedAsync).ConfigureAwait(false) is null
        && await Tasks.FailureOfAsync(() => execute(OutsideOnly)).ConfigureAwait(false) is null;

    private RolledBackException Reject(Exception cause)
    {
        var text = $"{EndedEarly}, or has not run its statements. {RowsMayBeStored}";
        enclosure!.Verdict = new(Blame.Reject, text);
        return new(text, Id, isRetryable: false, cause);
    }

    private async Task DoomOnErrorAsync(Func<Task> step)
    {
        try
        {
            await step().ConfigureAwait(false);
        }
        catch (Exception error)
        {
            await DoomAsync(Within, error).ConfigureAwait(false);
            throw;
        }
    }
}
