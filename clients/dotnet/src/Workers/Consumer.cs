using System.Diagnostics;

namespace Handfast;

/// <summary>Runs one transaction of a handler at a time: it receives, calls the handler, and commits.</summary>
internal sealed class Consumer(HandfastWorker worker, Handler handler) : IDisposable
{
    private readonly Reports reports = new(worker.Client.Server, text => worker.Log(TraceLevel.Warning, text, null));

    private Connections connections = new();

    /// <summary>That of the current attempt, if the handler has <see cref="HandlerOptions.CommitEvery"/>.</summary>
    private Group? group;

    private volatile bool hasMessages;

    public Handler Handler => handler;

    /// <summary>Whether an attempt may end with the database's commit, before its sends are visible.</summary>
    public bool ReportsAhead { get; init; }

    /// <summary>Gets a consumer to take the place of this one, which has to wait for an earlier run.</summary>
    public Action<Consumer>? ReplaceWith { get; set; }

    /// <summary>Whether this consumer must end after its current attempt.</summary>
    public bool IsReplaced { get; private set; }

    /// <summary>Whether the latest receive has returned messages.</summary>
    public bool HasMessages => hasMessages;

    /// <summary>The message that the server has named when a receive last found none (Q75).</summary>
    public string HeldUp { get; private set; } = "";

    /// <summary>Throws only if the client is disposed. <paramref name="stop"/> ends no running handler.</summary>
    public async Task<Attempt> AttemptAsync(long waitMs, CancellationToken stop, CancellationToken graceOver)
    {
        var work = new Work(worker.Client.Server, handler.Options.Timeout, reports.TakeSessionAsync, _ => { })
        {
            IsOfWorker = true,
            MayGroup = handler.GroupSize is not null,
        };
        var span = TraceSpan.Process(work);
        var attempt = await TransactAsync(work, waitMs, stop, graceOver).ConfigureAwait(false);
        span?.End(attempt.Error);
        group?.NoteEnd(attempt.Result == AttemptResult.Committed);
        group = null;
        reports.NoteEnd(work, attempt, handler.Queue);
        if (attempt.Error is not null)
        {
            // The handler or an outage may have left a connection in any state.
            connections.Close();
        }
        return attempt;
    }

    /// <inheritdoc cref="Reports.FinishAsync"/>
    public Task FinishAsync() => reports.FinishAsync();

    public void Dispose()
    {
        reports.Release();
        connections.Close();
    }

    private async Task<Attempt> TransactAsync(
        Work work, long waitMs, CancellationToken stop, CancellationToken graceOver)
    {
        IReadOnlyList<ReceivedMessage> messages = [];
        try
        {
            await reports.CollectAsync(stop).ConfigureAwait(false);
            // Connecting comes first, so that an unreachable database locks no message.
            await connections.OpenAsync(handler.Joined, stop).ConfigureAwait(false);
            var (began, max) = (Clock.Now, handler.GroupSize?.Next ?? handler.Batch);
            messages = await work.AsReceiver()
                .ReceiveAsync(null, handler.Queue, max, waitMs, null, handler.Options.Selector, stop)
                .ConfigureAwait(false);
            var isLone = Clock.Now - began > worker.LoneAfterMs;
            hasMessages = messages.Count > 0;
            if (!hasMessages)
            {
                HeldUp = work.HeldUp;
                await work.CommitAsync(finishes: false, CancellationToken.None).ConfigureAwait(false);
                return Attempt.Of(work, messages, null);
            }
            return await CallAsync(work, messages, isLone, stop, graceOver).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            var failure = await Tasks.FailureOfAsync(() => work.AbandonAsync(error)).ConfigureAwait(false);
            return Attempt.Of(work, messages, failure ?? error);
        }
    }

    /// <summary>Throws if the transaction has to be rolled back.</summary>
    private async Task<Attempt> CallAsync(
        Work work,
        IReadOnlyList<ReceivedMessage> messages,
        bool isLone,
        CancellationToken stop,
        CancellationToken graceOver)
    {
        work.Processing?.MakeCurrent();
        var used = connections;
        group = work.MayGroup ? new(handler, work, messages) : null;
        group?.CheckNotRepeating();
        var call = new HandlerCall(worker, handler, work, messages, group)
        {
            MayReportAhead = ReportsAhead && reports.MayGoAhead && !isLone,
        };
        // A group lists only the message of its running call, so that the others never wait for one that hangs.
        if (!worker.Calls.TryStart(work.IsGroup ? [] : messages, () => call.RunAsync(used, stop), out var running))
        {
            // The successor of a lone consumer would pass the messages.
            if (handler.Options.Concurrency > 1)
            {
                IsReplaced = true;
                ReplaceWith?.Invoke(new(worker, handler) { ReportsAhead = ReportsAhead });
            }
            // The next receive gives the job a whole timeout. A run that never ends still leads to a dead letter.
            var hasEnded = await running.EndsWithinAsync(work.Left, stop).ConfigureAwait(false);
            var reason = new HandfastException(
                hasEnded ? "it has waited for its earlier run" : "its earlier run has not ended", isRetryable: false);
            work.Cancel(reason, hasEnded || stop.IsCancellationRequested ? Blame.None : Blame.Unknown);
            throw reason;
        }
        if (await call.SuperviseAsync(running, graceOver).ConfigureAwait(false))
        {
            await running.ConfigureAwait(false);
            return Attempt.Of(work, messages, null);
        }
        connections = new();
        var hasCommitted = work.Outcome?.State == OutcomeState.Committed;
        return new(hasCommitted ? AttemptResult.Committed : AttemptResult.Failed, messages, handler.TimedOut())
        {
            KeepsLocks = work.KeepsLocks,
            Hanging = CleanUpAfterAsync(running, work, used, reports.Detach()),
        };
    }

    /// <summary>
    /// Rolls back once a handler that hangs has returned. Drivers are not thread-safe, and after an earlier rollback
    /// each further statement would commit by itself. Meanwhile the timeout ends a joined session.
    /// </summary>
    private async Task CleanUpAfterAsync(Task running, Work work, Connections used, Session? session)
    {
        await Tasks.FailureOfAsync(() => running).ConfigureAwait(false);
        await Tasks.FailureOfAsync(() => work.AbandonAsync(handler.TimedOut())).ConfigureAwait(false);
        session?.Server.Keep(session);
        used.Close();
    }
}
