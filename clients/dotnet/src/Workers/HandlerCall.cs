using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;

namespace Handfast;

/// <summary>One call of a handler, or those of a group, with the worker's hook, the commit and cancellation.</summary>
[SuppressMessage("Design", "CA1001", Justification = "The token source has a timer only while it is being cancelled.")]
internal sealed class HandlerCall(
    HandfastWorker worker, Handler handler, Work work, IReadOnlyList<ReceivedMessage> messages, Group? group)
{
    /// <summary>The time that a handler has to react to the cancellation at its timeout.</summary>
    private const long ReactionMs = 1_000;

    private readonly CancellationTokenSource cancellation = new();
    private readonly TaskCompletionSource<bool> givenUp = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile Task? commit;

    /// <inheritdoc cref="Ending.MayReportAhead"/>
    public bool MayReportAhead { get; set; }

    /// <summary>Completes after the commit. If it fails, the caller has to roll back.</summary>
    public Task RunAsync(Connections connections, CancellationToken stopping)
    {
        var transaction = new HandfastTransaction(work) { Stopping = stopping };
        var delivery = new Delivery(transaction, CallEachAsync, connections, cancellation.Token);
        return work.IsGroup
            ? HandleAndCommitAsync(delivery)
            : InHookAsync(messages, () => HandleAndCommitAsync(delivery));

        Task CallEachAsync(Func<IReadOnlyList<ReceivedMessage>, Task> call, Func<string, Task>? execute)
        {
            return group?.RunAsync(CallAsync, execute) ?? call(messages);

            Task CallAsync(ReceivedMessage message) => !work.IsGroup ? call(messages)
                : worker.Calls.TryStart([message], () => CallInGroupAsync(transaction, message, call), out var running)
                    ? running
                : throw new HandfastException($"the earlier run of {message} has not ended", isRetryable: true);
        }
    }

    /// <summary>Waits for the result of <see cref="RunAsync"/>, and cancels it. Returns false if it hangs.</summary>
    public async Task<bool> SuperviseAsync(Task running, CancellationToken graceOver)
    {
        using var grace = graceOver.Register(
            () => Cancel(new OperationCanceledException("the worker has cancelled the handler to stop"), Blame.None));
        if (await running.EndsWithinAsync(Math.Min(work.Left, Work.LossCheckMs), default).ConfigureAwait(false))
        {
            return true;
        }
        _ = CancelAtLossAsync();
        if (await running.EndsWithinAsync(work.Left, default).ConfigureAwait(false))
        {
            return true;
        }
        // Nobody would read the response after the consumer has gone on.
        MayReportAhead = false;
        work.Cancel(handler.TimedOut(), Blame.Unknown);
        await work.AbortAdapterAsync().EndsWithinAsync(ReactionMs, default).ConfigureAwait(false);
        Cancel(handler.TimedOut(), Blame.Unknown);
        // A commit has time limits of its own.
        await Task.WhenAny(commit ?? Task.CompletedTask).ConfigureAwait(false);
        if (await running.EndsWithinAsync(ReactionMs, default).ConfigureAwait(false))
        {
            return true;
        }
        givenUp.SetResult(true);
        return false;
    }

    private async Task CallInGroupAsync(
        HandfastTransaction transaction, ReceivedMessage message, Func<IReadOnlyList<ReceivedMessage>, Task> call)
    {
        var span = TraceSpan.Process(work, message);
        span?.MakeCurrent();
        var running = InHookAsync([message], () => HandleAsync(transaction, CallAsync));
        var failure = await Tasks.FailureOfAsync(() => running).ConfigureAwait(false);
        span?.End(failure);
        work.Processing = null;
        await running.ConfigureAwait(false);

        async Task CallAsync()
        {
            try
            {
                await call([message]).ConfigureAwait(false);
                await work.EndCallAsync().ConfigureAwait(false);
            }
            catch (Exception error)
            {
                // The hook gets the error itself only if that recurs singly, and so reports it once.
                throw new OperationCanceledException($"{message} has ended its group: {error.Message}", error);
            }
        }
    }

    private async Task InHookAsync(IReadOnlyList<ReceivedMessage> ofCall, Func<Task> step)
    {
        if (worker.Around is not { } around)
        {
            await step().ConfigureAwait(false);
            return;
        }
        var (next, isClaimed) = (new TaskCompletionSource<Task>(), 0);
        var error = await Tasks.FailureOfAsync(() => around(ofCall, NextAsync)).ConfigureAwait(false);
        if (TryClaim())
        {
            next.SetException(error ?? new InvalidOperationException("Around has returned without calling next"));
        }
        var result = next.Task.Unwrap();
        if (await Tasks.FailureOfAsync(() => result).ConfigureAwait(false) != error
            && error is not null && !givenUp.Task.IsCompleted)
        {
            worker.Log(TraceLevel.Error, $"Around has failed after the handler of {handler.Queue}", error);
        }
        await result.ConfigureAwait(false);

        bool TryClaim() => Interlocked.Exchange(ref isClaimed, 1) == 0;

        async Task NextAsync()
        {
            // A handler may hang before its first await.
            var handling = TryClaim()
                ? Task.Run(step, CancellationToken.None)
                : throw new InvalidOperationException("Around must call next once, and await it");
            next.SetResult(handling);
            await Task.WhenAny(handling, givenUp.Task).ConfigureAwait(false);
            await (handling.IsCompleted ? handling : throw handler.TimedOut()).ConfigureAwait(false);
        }
    }

    private async Task HandleAsync(HandfastTransaction transaction, Func<Task> step)
    {
        try
        {
            cancellation.Token.ThrowIfCancellationRequested();
            await new Messaging.HandlerEnlistment(worker.Client, handler.Queue, transaction)
                .RunAsync(step).ConfigureAwait(false);
        }
        catch (Exception error) when (error is OperationCanceledException or RolledBackException
            && work.Cancellation is { Reason: var reason })
        {
            // The inner exception shows where the time was spent.
            throw reason is TimeoutException ? handler.TimedOut(error) : reason;
        }
    }

    private async Task HandleAndCommitAsync(Delivery delivery)
    {
        await HandleAsync(delivery.Transaction, () => handler.RunAsync(delivery)).ConfigureAwait(false);
        // The handler may have ended the transaction itself.
        if (work.Outcome is null)
        {
            commit = work.Cancellation is { } cancelled && !work.IsPrepared
                ? throw cancelled.Reason
                : work.CommitAsync(finishes: false, CancellationToken.None, MayReportAhead);
            await commit.ConfigureAwait(false);
        }
    }

    private async Task CancelAtLossAsync()
    {
        if (await work.AwaitLossAsync().ConfigureAwait(false) is { } reason)
        {
            Cancel(new OperationCanceledException($"the handler has lost its message: {reason}"), Blame.None);
        }
    }

    private void Cancel(Exception reason, Blame blame)
    {
        work.Cancel(reason, blame);
        // Cancel() could run the rest of the handler on this thread.
        cancellation.CancelAfter(0);
    }
}
