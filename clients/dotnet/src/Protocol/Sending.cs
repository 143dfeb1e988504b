namespace Handfast;

/// <summary>The messages of one send, which can be attempted repeatedly.</summary>
internal sealed class Sending
{
    private readonly List<string> queues;
    private readonly string? once;
    private readonly bool isExpress;
    private readonly TraceSpan? span;
    private long waitsUntil;

    /// <summary>Whether the latest attempt has come as far as its <c>Send</c> request.</summary>
    private bool isRequested;

    /// <summary>Starts the span of the send, which the caller ends with <see cref="Traced"/>.</summary>
    public Sending(List<string> queues, IEnumerable<OutgoingMessage> messages, SendOptions? options, Work? work = null)
    {
        (this.queues, once, isExpress) = (queues, options?.Once, options?.Express ?? false);
        if (once is "" || (isExpress && once is not null))
        {
            throw new ArgumentException(isExpress
                ? "an idempotent send is always durable; give either once or express"
                : "the ID of an idempotent send must not be empty");
        }
        var given = Check.NotNull(messages, nameof(messages)).Select(message => Check.NotNull(message, nameof(message)))
            .ToList();
        Count = given.Count;
        MayTravelWithCommit = Count > 0 && once is null && (options?.Wait ?? default) == TimeSpan.Zero;
        span = TraceSpan.Send(queues, given, work);
        try
        {
            Copies = [.. queues.SelectMany(queue => given.Select(message => message.For(queue, span)))];
        }
        catch (Exception error)
        {
            span?.End(error);
            throw;
        }
        waitsUntil = Clock.Now + Clock.WaitMs(options?.Wait ?? default);
    }

    /// <summary>All messages for the first queue, then all for the second, and so on.</summary>
    public List<OutgoingMessage> Copies { get; }

    /// <summary>The number of messages for each queue.</summary>
    public int Count { get; }

    /// <summary>Whether the caller needs nothing from the server but the IDs.</summary>
    public bool MayTravelWithCommit { get; }

    /// <summary>The number of its send row, or 0 (P250).</summary>
    public long Row { get; set; }

    public Task<T> Traced<T>(Task<T> send) => TraceSpan.EndWith(span, send);

    public void GiveUpAt(long until) => waitsUntil = Math.Min(waitsUntil, until);

    /// <summary>Sends the messages, with the fields of <c>Send</c> that <paramref name="head"/> gives.</summary>
    public async Task<SendResult> SendAsync(Session session, Func<Proto> head, CancellationToken token)
    {
        while (true)
        {
            isRequested = false;
            // A refusal discards the staged bodies.
            var request = head()
                .Messages(Wire.Send.Messages, await Bodies.StageAsync(session, Copies, Row).ConfigureAwait(false));
            isRequested = true;
            try
            {
                return SendResult.Of(await session.AskAsync(Ask.Send, request).ConfigureAwait(false), Count);
            }
            catch (RefusedException error) when (error.Code == RefusalCode.QueueFull && Clock.Now < waitsUntil)
            {
                isRequested = false;
            }
            foreach (var queue in queues.Distinct())
            {
                var own = Copies.FindAll(message => message.Queue == queue);
                var room = new Proto().Text(Wire.AskRoom.Queue, queue).Number(Wire.AskRoom.Messages, own.Count)
                    .Number(Wire.AskRoom.Bytes, own.Sum(message => message.StoredBytes))
                    .Number(Wire.AskRoom.WaitMs, Math.Max(1, waitsUntil - Clock.Now));
                await session.WaitForAsync(Ask.AskRoom, room, token).ConfigureAwait(false);
            }
        }
    }

    /// <summary>Sends the messages in a transaction of their own.</summary>
    public async Task<SendResult> SendAloneAsync(Server server, CancellationToken token)
    {
        if (once is not null)
        {
            return await RepeatAsync(server, OwnHead, server.Members.IsCluster ? Session.Patience : 0, token)
                .ConfigureAwait(false);
        }
        try
        {
            return await AttemptAsync(server, OwnHead, token).ConfigureAwait(false);
        }
        catch (RequestException error)
        {
            Advise(error);
            if (isExpress && error is ConnectionLostException)
            {
                server.CloseExpress();
                error.ForbidRetry("the last express messages before it may be lost");
            }
            throw;
        }
    }

    /// <summary>The same over a given session.</summary>
    public async Task<SendResult> SendAloneAsync(Session session)
    {
        try
        {
            return await SendAsync(session, OwnHead, CancellationToken.None).ConfigureAwait(false);
        }
        catch (RequestException error) when (once is null)
        {
            Advise(error);
            throw;
        }
    }

    /// <summary>
    /// Repeats a send that the server deduplicates until it is answered, for some time after the first failure.
    /// </summary>
    public async Task<SendResult> RepeatAsync(Server server, Func<Proto> head, long patienceMs, CancellationToken token)
    {
        // The caller has to learn that an earlier attempt may have succeeded.
        RequestException? lost = null;
        for (long pause = 0, until = 0; ; await Signal.PauseAsync(pause, token).ConfigureAwait(false))
        {
            try
            {
                return await AttemptAsync(server, head, token).ConfigureAwait(false);
            }
            catch (OperationCanceledException) when (lost is not null)
            {
                throw lost;
            }
            catch (RequestException error)
                when (error.IsRetryable && (error.MayHaveHappened || error is UnreachableException))
            {
                lost = error.MayHaveHappened ? error : lost;
                until = pause == 0 ? Clock.Now + patienceMs : until;
                pause = server.NextPause(pause);
                if (Clock.Now + pause >= until)
                {
                    throw lost ?? error;
                }
            }
        }
    }

    public Proto OwnHead() => new Proto().Text(Wire.Send.Once, once).Flag(Wire.Send.Express, isExpress);

    private void Advise(RequestException error)
    {
        if (isRequested && error.MayHaveHappened)
        {
            error.ForbidRetry("the send may have taken effect");
        }
    }

    private async Task<SendResult> AttemptAsync(Server server, Func<Proto> head, CancellationToken token)
    {
        if (Copies.Count > Check.MessagesMax)
        {
            throw new RefusedException(RefusalCode.TooLarge, $"{Copies.Count} messages are too many for one send, "
                + $"at most {Check.MessagesMax}; send fewer at a time, or inside a transaction");
        }
        var session = await (isExpress ? server.TakeExpressAsync(token) : server.TakeAsync(token))
            .ConfigureAwait(false);
        try
        {
            return await SendAsync(session, head, token).ConfigureAwait(false);
        }
        finally
        {
            if (!isRequested && Copies.Count > 1)
            {
                // The server drops the bodies that were staged before the failure.
                session.Dispose();
            }
            if (isExpress)
            {
                server.KeepExpress(session);
            }
            else
            {
                server.Keep(session);
            }
        }
    }
}
