namespace Handfast.Tests;

internal static class BlockingTests
{
    [Test]
    public static async Task AsynchronousCallsDoNotResumeOnTheCallersContext()
    {
        var queue = TestServer.Shared.NewQueue();
        using var client = new HandfastClient(TestServer.Shared.Url);
        SynchronizationContext.SetSynchronizationContext(new Stalled());
        var (receive, send) = (client.ReceiveAsync(queue, Assert.Patience), client.SendAsync(queue, "order"));
        SynchronizationContext.SetSynchronizationContext(null);
        Assert.Equal(await send, (await receive)?.Id);
    }

    /// <summary>The context of a thread that is blocked.</summary>
    public sealed class Stalled : SynchronizationContext
    {
        public override void Post(SendOrPostCallback d, object? state)
        {
        }
    }
}
