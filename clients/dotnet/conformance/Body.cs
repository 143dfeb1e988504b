namespace Handfast.Conformance;

/// <summary>A call of <c>WithinAsync</c> whose body lasts from the command <c>enter</c> to <c>leave</c>.</summary>
internal sealed class Body
{
    private const TaskCreationOptions Apart = TaskCreationOptions.RunContinuationsAsynchronously;

    private readonly TaskCompletionSource<HandfastTransaction> started = new(Apart);
    private readonly TaskCompletionSource<Exception?> left = new(Apart);
    private Task within = Task.CompletedTask;

    /// <summary>Returns the body's transaction once the body has started.</summary>
    public async Task<HandfastTransaction> EnterAsync(Func<Func<HandfastTransaction, Task>, Task> call)
    {
        within = call(RunAsync);
        await await Task.WhenAny(within, started.Task);
        return await started.Task;
    }

    /// <summary>Lets the body return, or throw this error.</summary>
    public Task LeaveAsync(Exception? error)
    {
        left.TrySetResult(error);
        return within;
    }

    private async Task RunAsync(HandfastTransaction transaction)
    {
        started.SetResult(transaction);
        if (await left.Task is { } error)
        {
            throw error;
        }
    }
}
