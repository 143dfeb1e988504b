namespace Handfast;

/// <summary>
/// Keeps a run until empty going while messages wait behind a failed one, which its receives cannot tell.
/// </summary>
internal sealed class Waiting(HandfastWorker worker)
{
    /// <summary>It outlasts the time for which a message without a key holds up its queue by default.</summary>
    private const long WaitingMaxMs = 120_000;

    private readonly object gate = new();
    private (string Queue, string Id) first;
    private long since;

    /// <summary>Throws if the same message has been the first to wait for <see cref="WaitingMaxMs"/>.</summary>
    public async Task<bool> HasAnyAsync()
    {
        foreach (var handler in worker.Handlers)
        {
            if (await FindAsync(handler).ConfigureAwait(false) is { } id)
            {
                Note(handler.Queue, id);
                return true;
            }
        }
        return false;
    }

    private void Note(string queue, string id)
    {
        lock (gate)
        {
            if (first != (queue, id))
            {
                (first, since) = ((queue, id), Clock.Now);
            }
            else if (Clock.Now - since >= WaitingMaxMs)
            {
                var problem = $"message {id} has waited behind a failed one for {WaitingMaxMs / 1000} s";
                throw new HandfastException($"{problem}; see: handfast queue show {queue}", isRetryable: false);
            }
        }
    }

    /// <summary>Returns the first message that follows a failed one, and has no lock or delay of its own.</summary>
    private async Task<string?> FindAsync(Handler handler)
    {
        var options = new PeekOptions { IncludeHeld = true, WithoutBodies = true, Selector = handler.Options.Selector };
        var hasFailed = false;
        do
        {
            var page = await worker.Client.PeekAsync(handler.Queue, options).ConfigureAwait(false);
            options.After = null;
            foreach (var message in page)
            {
                var fields = message.Fields;
                var retry = fields.Has(Wire.Received.Retry) ? fields.Message(Wire.Received.Retry) : null;
                if (hasFailed && message.HeldBy is null && (retry?.Number(Wire.Retry.NextTryAtMs) ?? 0) == 0)
                {
                    return message.Id;
                }
                hasFailed |= retry is not null || message.Deliveries > 0;
                options.After = message.Place;
            }
        }
        while (hasFailed && options.After is not null);
        return null;
    }
}
