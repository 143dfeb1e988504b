using System.Collections.Concurrent;

namespace Handfast.Tests;

/// <summary>Runs a worker of the shared server until its disposal, and records its log.</summary>
internal sealed class RunningWorker : IAsyncDisposable
{
    private readonly CancellationTokenSource stop = new();
    private readonly ConcurrentQueue<string> log = new();
    private readonly Task running;

    public RunningWorker(Action<HandfastWorker> configure)
    {
        var worker = new HandfastWorker(TestServer.Shared.Client)
        {
            Log = (level, text, _) => log.Enqueue($"{level}: {text}"),
        };
        configure(worker);
        running = worker.RunAsync(stop.Token);
    }

    /// <summary>Waits for a line with all these parts.</summary>
    public async Task LogsAsync(params string[] parts)
    {
        try
        {
            await Assert.EventuallyAsync(() => log.Any(line => parts.All(line.Contains)));
        }
        catch (AssertionException)
        {
            throw new AssertionException($"no line has {string.Join(" and ", parts)}:\n{string.Join('\n', log)}");
        }
    }

    public async ValueTask DisposeAsync()
    {
        stop.Cancel();
        await running;
        stop.Dispose();
    }
}
