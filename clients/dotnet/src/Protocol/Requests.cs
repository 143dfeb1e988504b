namespace Handfast;

/// <summary>Sends a message, and waits on the same session for its arrival or for its reply.</summary>
internal static class Requests
{
    private const string WasSent = "the message was sent";

    public static async Task<string> SendAndAwaitAsync(
        Session session, string queue, OutgoingMessage message, long waitMs, CancellationToken token)
    {
        message.IsAwaited = true;
        var id = await SendAsync(session, queue, message, null).ConfigureAwait(false);
        Fields reached;
        try
        {
            var request = new Proto().Text(Wire.AwaitReached.Id, id).Number(Wire.AwaitReached.WaitMs, waitMs);
            reached = await session.WaitForAsync(Ask.AwaitReached, request, token).ConfigureAwait(false);
        }
        catch (RequestException error)
        {
            error.ForbidRetry(WasSent);
            throw;
        }
        catch (OperationCanceledException)
        {
            throw Cancelled(id, token);
        }
        if (reached.Flag(Wire.Reached.Pending))
        {
            var text = $"message {id} has not reached {queue} yet; it is still on its way";
            throw new UndeliveredException(text, id, null);
        }
        return reached.TextOrNull(Wire.Reached.Failure) is not { } failure ? id : throw new UndeliveredException(
            $"message {id} has not reached {queue}: {failure}: {reached.Text(Wire.Reached.Text)}", id, failure);
    }

    /// <summary>Gets the reply through the session's temporary queue.</summary>
    public static async Task<ReceivedMessage?> RequestAsync(
        Session session, string queue, OutgoingMessage message, long waitMs, CancellationToken token)
    {
        var wait = Clock.Span(waitMs);
        var expiresEarlier = IsShorter(message.TimeToBeReceived) || IsShorter(message.TimeToReachQueue);
        message.TimeToBeReceived = IsShorter(message.TimeToBeReceived) ? message.TimeToBeReceived : wait;
        message.DropExpired = true;
        ReceivedMessage? reply = null;
        try
        {
            session.ReplyQueue ??= await TemporaryQueue.CreateAsync(session, [new("order", "correlation")])
                .ConfigureAwait(false);
            reply = await ExchangeAsync(session, queue, message, waitMs, session.ReplyQueue, null, token)
                .ConfigureAwait(false);
        }
        finally
        {
            if (reply is null)
            {
                // The queue ends with the session, so late replies cannot fill it.
                session.Dispose();
            }
        }
        return reply?.AcknowledgmentClass is "ReceiveTimeout" or "ReachQueueTimeout" && !expiresEarlier
            ? null
            : Checked(reply, queue);

        bool IsShorter(TimeSpan? limit) => Clock.Millis(limit, "a time limit") < waitMs;
    }

    /// <summary>Gets the reply through a durable queue.</summary>
    public static async Task<ReceivedMessage?> RequestAsync(
        Session session,
        string queue,
        OutgoingMessage message,
        long waitMs,
        string replyTo,
        string? once,
        CancellationToken token)
    {
        try
        {
            var info = await QueueInfo.ShowAsync(session, replyTo).ConfigureAwait(false);
            if (!info.Settings.TryGetValue("order", out var order) || order != "correlation")
            {
                throw new ArgumentException(
                    $"replies are found by their correlation id, but {replyTo} is not ordered by it; "
                    + "create it with --order correlation");
            }
        }
        catch (RefusedException error) when (error.Code == RefusalCode.AccessDenied)
        {
            // A user may receive from a queue without seeing its settings.
        }
        return Checked(
            await ExchangeAsync(session, queue, message, waitMs, replyTo, once, token).ConfigureAwait(false), queue);
    }

    private static async Task<ReceivedMessage?> ExchangeAsync(
        Session session,
        string queue,
        OutgoingMessage message,
        long waitMs,
        string replyTo,
        string? once,
        CancellationToken token)
    {
        var until = Clock.Now + waitMs;
        (message.ResponseQueue, message.AcknowledgeTo, message.Acknowledge) = (replyTo, replyTo, Acknowledge.Failures);
        var id = await SendAsync(session, queue, message, once).ConfigureAwait(false);
        try
        {
            var work = new Work(session.Server, null, _ => Task.FromResult(session), _ => { });
            return await work.ConsumeAsync(replyTo, Math.Max(0, until - Clock.Now), Bytes.Of(id), null, token)
                .ConfigureAwait(false);
        }
        catch (NotCommittedException error) when (error.Received is { } reply)
        {
            // The caller needs the reply, whether or not it has left its queue.
            return reply;
        }
        catch (RequestException error) when (once is null)
        {
            error.ForbidRetry(WasSent);
            throw;
        }
        catch (OperationCanceledException)
        {
            throw Cancelled(id, token);
        }
    }

    private static OperationCanceledException Cancelled(string id, CancellationToken token) =>
        new($"the wait was cancelled; message {id} was sent", token);

    private static async Task<string> SendAsync(Session session, string queue, OutgoingMessage message, string? once)
    {
        var sending = new Sending([queue], [message], new() { Once = once });
        var sent = await sending.Traced(sending.SendAloneAsync(session)).ConfigureAwait(false);
        return sent.Ids.Count > 0
            ? sent.Id
            : throw new RefusedException(
                RefusalCode.IdUsed, "the request was sent before, and the server no longer has its ID");
    }

    private static ReceivedMessage? Checked(ReceivedMessage? reply, string queue)
    {
        if (reply?.AcknowledgmentClass is not { } failure)
        {
            return reply;
        }
        var id = Bytes.Text(reply.CorrelationId);
        throw new UndeliveredException($"the request {id} to {queue} has failed: {failure}", id, failure);
    }
}
