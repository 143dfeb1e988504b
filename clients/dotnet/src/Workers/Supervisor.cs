using System.Diagnostics;

namespace Handfast;

/// <summary>
/// One run of a worker. It repeats the attempts of all consumers, logs them, backs off during an outage, and cancels
/// <c>stop</c> when the run must end. <c>graceOver</c> cancels the running handlers.
/// </summary>
internal sealed class Supervisor(
    List<Consumer> consumers,
    Action<TraceLevel, string, Exception?> log,
    bool untilEmpty,
    CancellationTokenSource stop,
    CancellationTokenSource graceOver)
{
    private const long Wait = 30_000;
    private const long WaitUntilEmpty = 200;

    /// <summary>It outlasts the wait of a delayed message (P190), so that the queue does not pass for empty.</summary>
    private const long WaitAfterDelay = 5_000;

    /// <summary>Nothing can end a task from outside. With more that hang, the process needs a restart.</summary>
    private const int HangingMax = 100;

    /// <summary>How long a stuck run waits for its other handlers. The server's hold lasts 10 s more (P171).</summary>
    private const long StuckWait = 5_000;

    private readonly TaskCompletionSource<HandfastException> stuck =
        new(TaskCreationOptions.RunContinuationsAsynchronously);

    private readonly object gate = new();
    private readonly Random jitter = new();
    private readonly List<Task> hanging = [];
    private readonly List<Task> lockWatches = [];
    private readonly HeldUp heldUp = new();

    /// <summary>The consumers that have found their queue empty since <see cref="ended"/> last changed.</summary>
    private readonly HashSet<Consumer> idle = [];

    /// <summary>The number of ended transactions with messages. Each may have made further ones available.</summary>
    private int ended;

    public async Task RunAsync()
    {
        var consuming = Task.WhenAll(consumers.ToArray().Select(RunConsumerAsync));
        if (await Task.WhenAny(consuming, stuck.Task).ConfigureAwait(false) == stuck.Task)
        {
            stop.Cancel();
            graceOver.Cancel();
            await consuming.EndsWithinAsync(StuckWait, default).ConfigureAwait(false);
            throw await stuck.Task.ConfigureAwait(false);
        }
        await consuming.ConfigureAwait(false);
    }

    private Task RunConsumerAsync(Consumer consumer) => Task.Run(async () =>
    {
        var (succeeding, context) = (Task.CompletedTask, ExecutionContext.Capture());
        consumer.ReplaceWith = successor =>
        {
            lock (gate)
            {
                consumers.Add(successor);
            }
            // The successor gets the ambient values of the run, and not the span of the message that waits.
            ExecutionContext.Run(context!, _ => succeeding = RunConsumerAsync(successor), null);
        };
        try
        {
            await ConsumeAsync(consumer).ConfigureAwait(false);
        }
        finally
        {
            // A consumer can outlive a stuck run, which has cancelled the source and disposed of it.
            if (!stop.IsCancellationRequested && !consumer.IsReplaced)
            {
                stop.Cancel();
            }
            await consumer.FinishAsync().ConfigureAwait(false);
            consumer.Dispose();
            lock (gate)
            {
                consumers.Remove(consumer);
            }
            await succeeding.ConfigureAwait(false);
        }
    });

    private async Task ConsumeAsync(Consumer consumer)
    {
        var (queue, action, failedId) = (consumer.Handler.Queue, default(ConsumerAction), (string?)null);
        var (waitMs, delayedFor) = (untilEmpty ? WaitUntilEmpty : Wait, new Stopwatch());
        while (!stop.IsCancellationRequested && !consumer.IsReplaced)
        {
            var endedBefore = Volatile.Read(ref ended);
            var attempt = await consumer.AttemptAsync(waitMs, stop.Token, graceOver.Token).ConfigureAwait(false);
            if ((stop.IsCancellationRequested && attempt.Messages.Count == 0)
                || (untilEmpty && NoteAndCheckAllIdle(consumer, attempt, endedBefore)))
            {
                return;
            }
            if (attempt.Result == AttemptResult.Delayed)
            {
                waitMs = Math.Max(waitMs, WaitAfterDelay);
                delayedFor.Start();
            }
            else if (attempt is { Result: not AttemptResult.Outage, Messages.Count: > 0 })
            {
                delayedFor.Reset();
            }
            var wasPaused = action.PauseMs > 0;
            var id = attempt is { Result: AttemptResult.Outage, Messages.Count: > 0 } ? attempt.Messages[0].Id : null;
            action = Policy.NextAction(
                action, attempt.Result, id is not null && id != failedId, untilEmpty, delayedFor.ElapsedMilliseconds);
            failedId = id;
            if (action.Fails || attempt is { Messages.Count: 0, Error: RefusedException refused }
                && refused.Code is RefusalCode.SelectorInvalid or RefusalCode.NotHere)
            {
                throw new HandfastException(attempt.Describe(queue)!, isRetryable: false, attempt.Error);
            }
            if (action.PauseMs > 0)
            {
                // One stack trace is enough for an outage.
                await PauseAsync(action.PauseMs, attempt.Describe(queue), wasPaused ? null : attempt.Error)
                    .ConfigureAwait(false);
                continue;
            }
            if (wasPaused)
            {
                log(TraceLevel.Info, $"receiving from {queue} again", null);
            }
            Report(queue, attempt);
            NoteHanging(consumer.Handler, attempt);
        }
    }

    private bool NoteAndCheckAllIdle(Consumer consumer, Attempt attempt, int endedBefore)
    {
        lock (gate)
        {
            // The message of a handler that hangs with its locks is yet to return.
            if (attempt.Messages.Count > 0 || lockWatches.Count > 0)
            {
                lockWatches.RemoveAll(each => each.Status == TaskStatus.RanToCompletion);
                ended++;
                idle.Clear();
            }
            else if (attempt.Result == AttemptResult.Empty && ended == endedBefore)
            {
                idle.Add(consumer);
            }
            var areAllIdle = consumers.TrueForAll(each => idle.Contains(each) && !each.HasMessages);
            foreach (var each in areAllIdle ? consumers : [])
            {
                if (each.HeldUp is { Length: > 0 } id)
                {
                    heldUp.Note(each.Handler.Queue, id);
                    idle.Clear();
                    return false;
                }
            }
            return areAllIdle;
        }
    }

    private Task PauseAsync(long pause, string? reason, Exception? error)
    {
        lock (gate)
        {
            pause -= jitter.Next((int)pause / 2);
        }
        log(TraceLevel.Warning, $"{reason}; trying again in {pause} ms", error);
        return Signal.PauseAsync(pause, stop.Token);
    }

    private void Report(string queue, Attempt attempt)
    {
        if (attempt.Describe(queue) is not { } text)
        {
            return;
        }
        var level = attempt.Result switch
        {
            AttemptResult.Split or AttemptResult.Conflict => TraceLevel.Info,
            AttemptResult.Declined when Verdict.Causes(attempt.Error).OfType<RetryAfterException>().Any() =>
                TraceLevel.Info,
            AttemptResult.Declined or AttemptResult.Delayed => TraceLevel.Warning,
            _ => TraceLevel.Error,
        };
        log(level, text, level == TraceLevel.Info ? null : attempt.Error);
    }

    private void NoteHanging(Handler handler, Attempt attempt)
    {
        if (attempt.Hanging is null)
        {
            return;
        }
        lock (gate)
        {
            hanging.RemoveAll(each => each.IsCompleted);
            hanging.Add(attempt.Hanging);
            if (hanging.Count > HangingMax)
            {
                throw new HandfastException($"more than {HangingMax} handlers hang; restart the worker", false);
            }
            if (attempt.KeepsLocks)
            {
                lockWatches.RemoveAll(each => each.Status == TaskStatus.RanToCompletion);
                lockWatches.Add(WatchLocksAsync(handler, attempt.Hanging));
            }
        }
    }

    /// <summary>Ends the run after a second timeout, because the locks would make later messages fail too.</summary>
    private async Task WatchLocksAsync(Handler handler, Task running)
    {
        if (!await running.EndsWithinAsync(Clock.WaitMs(handler.Options.Timeout), default).ConfigureAwait(false))
        {
            stuck.TrySetResult(
                new($"a handler of {handler.Queue} hangs with its locks; restart the process", isRetryable: false));
        }
    }
}
