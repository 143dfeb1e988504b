using System.Data.Common;
using System.Diagnostics.CodeAnalysis;

namespace Handfast;

/// <summary>A session, and the <c>Transaction</c> by which its requests belong to work that has begun.</summary>
internal sealed record Target(Session Session, Proto? Name);

/// <summary>
/// The state of a transaction. It begins with its first call. If that is a receive, the transaction exists only if
/// there is a message.
/// </summary>
/// <remarks>
/// Concurrent calls take turns, and so does the end. The <c>remote</c> of a call is the resource name of another queue
/// manager, or null for the client's own server.
/// </remarks>
[SuppressMessage("Design", "CA1001", Justification = "A token source without a timer holds no resource.")]
internal sealed partial class Work(
    Server server, TimeSpan? timeout, Func<CancellationToken, Task<Session>> takeSession, Action<Session> returnSession)
{
    private const long TimeoutDefault = 60_000;

    /// <summary>Waits end this long before the transaction, whose timeout would count against its messages.</summary>
    private const long WaitMargin = 2_000;

    private readonly long timeoutMs = Clock.Millis(timeout, nameof(timeout)) is > 0 and var ms ? ms : TimeoutDefault;
    private readonly Turns turns = new();

    /// <summary>Ends the wait of the running call when the transaction is about to end.</summary>
    private readonly CancellationTokenSource ending = new();
    private readonly List<DatabaseBranch> databases = [];
    private readonly List<RemoteBranch> remotes = [];

    /// <summary>The most messages that one receive has returned, by queue.</summary>
    private readonly Dictionary<string, int> batchSizes = [];

    /// <summary>The messages that travel with the commit.</summary>
    private readonly List<Proto> lastSends = [];
    private long lastSendsBytes;
    private long receivedBytes;
    private bool hasCiphertext;
    private bool isShared;
    private Session? session;
    private Proto? name;

    /// <summary>The number of this dependent, or 0 for the owner.</summary>
    private long dependent;
    private long deadline;

    /// <summary>The first call that went wrong. After it the transaction can only be rolled back.</summary>
    private (string Call, Exception Error)? fault;

    /// <summary>The first refused send. As in MSMQ, <c>Messaging</c> goes on unless a database takes part.</summary>
    private RefusedException? refusedSend;

    /// <summary>The server's refusal of a resource, which no message has caused.</summary>
    private RefusedException? refusedResource;

    /// <summary>The exception of the latest call. It has probably ended the work.</summary>
    private Exception? lastFailure;
    private bool isOver;

    /// <summary>Whether the server keeps the messages locked after the timeout, until it gets a rollback.</summary>
    private bool isHeld;

    public Work(Server server, TimeSpan? timeout)
        : this(server, timeout, server.TakeAsync, server.Keep)
    {
    }

    public string? Id { get; private set; }

    public bool IsDependent => dependent != 0;

    /// <summary>The span of the <c>RunAsync</c> that runs this work, while tracing is on.</summary>
    public TraceSpan? Processing { get; set; }

    /// <summary>What the end has found, or null before it.</summary>
    public Outcome? Outcome { get; private set; }

    /// <summary>The verdict on the failure that the end has reported to the server, or null.</summary>
    public Verdict? Reported { get; private set; }

    /// <summary>Whether a worker runs it. Any cancellation but the worker's then counts against it.</summary>
    public bool IsOfWorker { get; set; }

    /// <summary>The ID of a message that a receive could not get because of the order (Q75).</summary>
    public string HeldUp { get; private set; } = "";

    /// <summary>The report that a commit has sent ahead. The caller keeps the session to read the response.</summary>
    public Call? Report { get; private set; }

    /// <summary>Whether it has messages or a database transaction that its timeout does not release.</summary>
    public bool KeepsLocks =>
        !isOver && (isHeld || enclosure is not null || databases.Exists(each => each.Enlisted.IsSqlite));

    public long Left => Math.Max(0, deadline - Clock.Now);

    private List<Enlisted> Resources =>
        [.. databases.Select(each => each.Enlisted).Append(enclosure?.Enlisted).OfType<Enlisted>()];

    private long WaitsEnd => deadline - Math.Min(WaitMargin, Left / 2);

    /// <summary>Checks that the transaction is usable, and takes its session if it has none.</summary>
    public async Task<Session> EnterAsync(CancellationToken token)
    {
        CheckUsable();
        return enclosure?.Prepare is null
            ? session ??= await takeSession(token).ConfigureAwait(false)
            : throw new InvalidOperationException("the transaction is prepared; do this in the body of WithinAsync");
    }

    public Task<IReadOnlyList<ReceivedMessage>> ReceiveAsync(
        string? remote, string queue, int max, long waitMs, byte[]? key, string? selector, CancellationToken token) =>
        TraceSpan.EndWith(TraceSpan.Receive(queue, this), InTurnAsync<IReadOnlyList<ReceivedMessage>>(async stop =>
        {
            Alone("a receive");
            var (from, named) = remote is null
                ? new(await EnterAsync(stop).ConfigureAwait(false), name)
                : await BeginAsync(remote, stop).ConfigureAwait(false);
            var count = Math.Min(max, server.BatchLimits.Of(queue));
            var isMany = count > 1 || key is not null || selector is not null;
            var wait = named is null ? waitMs : Math.Min(waitMs, Left);
            var begin = named is null
                ? new Proto().Number(Wire.Begin.TimeoutMs, timeoutMs).Flag(Wire.Begin.Hold, IsOfWorker)
                : null;
            var request = isMany
                ? new Proto().Message(Wire.ReceiveMany.Transaction, named).Text(Wire.ReceiveMany.Queue, queue)
                    .Number(Wire.ReceiveMany.Max, count).Bytes(Wire.ReceiveMany.OrderKey, key)
                    .Number(Wire.ReceiveMany.WaitMs, wait).Message(Wire.ReceiveMany.Begin, begin)
                    .Text(Wire.ReceiveMany.Selector, selector)
                    .Number(Wire.ReceiveMany.IdsPerMessage, MayGroup && begin is not null ? IdsPerMessage : 0)
                : new Proto().Message(Wire.Receive.Transaction, named).Text(Wire.Receive.Queue, queue)
                    .Number(Wire.Receive.WaitMs, wait).Message(Wire.Receive.Begin, begin);
            using var waiting = CancellationTokenSource.CreateLinkedTokenSource(stop, server.Closing);
            var receive = from.ReceiveAsync(isMany ? Ask.ReceiveMany : Ask.Receive, request, waiting.Token);
            var answer = await MustSucceedAsync("a receive", receive).ConfigureAwait(false);
            var batch = await MustSucceedAsync("a receive", TakeAsync(from, queue, answer)).ConfigureAwait(false);
            return batch.Count > 0 ? batch
                : token.IsCancellationRequested ? throw new OperationCanceledException()
                : waitMs > 0 && server.IsClosed ? throw new ObjectDisposedException(nameof(HandfastClient))
                : batch;
        }, token));

    /// <summary>Also moves the message if there is a target. No commit can then have the receive alone.</summary>
    public Task<ReceivedMessage> ReceiveAtAsync(
        string? remote, Proto request, string? target, CancellationToken token) =>
        InTurnAsync(async stop =>
        {
            Alone("a receive");
            var (from, named) = await BeginAsync(remote, stop).ConfigureAwait(false);
            var receive = from.AskAsync(Ask.ReceiveAt, request.Message(Wire.ReceiveAt.Transaction, named));
            var answer = await MayBeRefusedAsync("a receive", receive).ConfigureAwait(false);
            var take = TakeAsync(from, answer.Text(Wire.Received.Queue), answer);
            var message = (await MustSucceedAsync("a receive", take).ConfigureAwait(false))[0];
            if (target is not null)
            {
                var move = message.Reference(Wire.MoveMessage.Id, Wire.MoveMessage.Key)
                    .ExplicitText(Wire.MoveMessage.Queue, target).Message(Wire.MoveMessage.Transaction, named);
                await MustSucceedAsync("a move", from.AskAsync(Ask.MoveMessage, move)).ConfigureAwait(false);
            }
            return message;
        }, token);

    /// <summary>Receives one message and commits. A cancellation cannot come between the two.</summary>
    public async Task<ReceivedMessage?> ConsumeAsync(
        string queue, long waitMs, byte[]? key, string? selector, CancellationToken token)
    {
        ReceivedMessage? message = null;
        try
        {
            var batch = await ReceiveAsync(null, queue, 1, waitMs, key, selector, token).ConfigureAwait(false);
            message = batch.Count > 0 ? batch[0] : null;
            await CommitAsync(finishes: false, CancellationToken.None).ConfigureAwait(false);
            return message;
        }
        catch (NotCommittedException error)
        {
            error.Received = message;
            throw;
        }
        finally
        {
            await EndAsync(isFailure: false, steps => steps.RollBackAsync(() => Verdict.None)).ConfigureAwait(false);
        }
    }

    public Task<SendResult> SendAsync(string? remote, Sending sending, CancellationToken token) =>
        InSendTurnAsync(remote, async (target, row, stop) =>
        {
            var (to, named) = target;
            sending.Row = row;
            if (sending.MayTravelWithCommit && reservedIds?.Count >= sending.Copies.Count)
            {
                return await SendReservedAsync(to, sending).ConfigureAwait(false);
            }
            await FlushOrderedAsync().ConfigureAwait(false);
            // A group's own sends may have taken the room.
            sending.GiveUpAt(IsGroup ? Clock.Now : WaitsEnd);
            var send = sending.SendAsync(to, () => sending.OwnHead().Message(Wire.Send.Transaction, named), stop);
            return await NoteRefusalAsync(MayBeRefusedAsync("a send", send)).ConfigureAwait(false);
        }, token);

    public Task<Fields?> SendWithCommitAsync(List<OutgoingMessage> copies, CancellationToken token) =>
        InSendTurnAsync(null, async (target, row, _) =>
        {
            var stage = Bodies.StageAsync(target.Session, copies, row);
            lastSends.AddRange(await MustSucceedAsync("a send", stage).ConfigureAwait(false));
            return await FlushIfFullAsync(copies).ConfigureAwait(false);
        }, token);

    public Task<Fields> ReplyAsync(string? remote, Proto request, OutgoingMessage reply, CancellationToken token) =>
        InSendTurnAsync(remote, async (target, row, _) =>
        {
            var (to, named) = target;
            await FlushOrderedAsync().ConfigureAwait(false);
            var staged = await MustSucceedAsync("a reply", Bodies.StageAsync(to, [reply], row)).ConfigureAwait(false);
            request.Messages(Wire.SendReply.Message, staged).Message(Wire.SendReply.Transaction, named);
            return await MustSucceedAsync("a reply", to.AskAsync(Ask.SendReply, request)).ConfigureAwait(false);
        }, token);

    /// <summary>Sends a request with the transaction in the field <paramref name="transaction"/>.</summary>
    public Task<Fields> AskAsync(
        string? remote, string call, Ask ask, MessageField transaction, Proto request, CancellationToken token) =>
        InTurnAsync(async stop =>
        {
            var (to, named) = await BeginAsync(remote, stop).ConfigureAwait(false);
            await FlushOrderedAsync().ConfigureAwait(false);
            var mayBeRefused = !IsGroup && ask == Ask.CancelMessage;
            return await WatchAsync(call, to.AskAsync(ask, request.Message(transaction, named)), mayBeRefused)
                .ConfigureAwait(false);
        }, token);

    public Task<DbTransaction> JoinAsync(
        string resource, DbConnection connection, string? level, CancellationToken token, bool isOfWorker = false) =>
        InTurnAsync(async stop =>
        {
            var enlisted =
                await EnlistAtCoordinatorAsync(resource, Wire.EnlistMarker.Joined, stop).ConfigureAwait(false);
            var branch = new DatabaseBranch(enlisted, connection, isOfWorker);
            var call = $"joining {resource}";
            var join = !enlisted.Answer.Has(Wire.Enlisted.Script)
                ? throw Fail(call, enlisted.IsNoKindFor(nameof(JoinAsync)))
                : databases.Exists(each => each.Name == enlisted.Name)
                ? throw Fail(call, JoinException.Misuse($"{resource} has joined the transaction already"))
                : branch.JoinAsync(level);
            await MustSucceedAsync(call, HandfastClient.WithResultAsync(join)).ConfigureAwait(false);
            databases.Add(branch);
            AddRowWriter(enlisted, statements => HandfastClient.WithResultAsync(branch.RunAsync(statements)));
            return branch.Transaction;
        }, token);

    public Task<string> EnlistAsync(string resource, CancellationToken token) =>
        InTurnAsync(async stop =>
        {
            var enlisted = await EnlistAtCoordinatorAsync(resource, Wire.EnlistMarker.Last, stop).ConfigureAwait(false);
            isShared = true;
            return enlisted.Kind == "participant"
                ? $"handfast:{Id}:{enlisted.Name}"
                : throw Fail($"enlisting {resource}", enlisted.IsNoKindFor(nameof(EnlistAsync)));
        }, token);

    public Task<string> ExportAsync(CancellationToken token) =>
        InTurnAsync(async stop =>
        {
            var (own, _) = await BeginAsync(null, stop).ConfigureAwait(false);
            isShared = true;
            var export = own.AskAsync(Ask.ExportTransaction, new Proto().Text(Wire.ExportTransaction.Gtrid, Id));
            return (await MayBeRefusedAsync("the export", export).ConfigureAwait(false)).Text(Wire.Exported.Token);
        }, token);

    public async Task JoinTransactionAsync(string exported, CancellationToken token)
    {
        var own = await EnterAsync(token).ConfigureAwait(false);
        try
        {
            var request = new Proto().Text(Wire.JoinTransaction.Token, exported);
            var joined = await own.AskAsync(Ask.JoinTransaction, request, Session.AnsweredWithin).ConfigureAwait(false);
            dependent = joined.Number(Wire.JoinedTransaction.Dependent);
            Begun(joined.Text(Wire.JoinedTransaction.Gtrid), joined.Number(Wire.JoinedTransaction.RemainingMs));
        }
        catch (RequestException)
        {
            returnSession(own);
            throw;
        }
    }

    /// <summary>Precedes a commit, because a scope may have begun or been joined during the work.</summary>
    public void CheckScope()
    {
        if (enclosure is null)
        {
            server.OutsideOfScope();
        }
    }

    /// <summary>Commits, or finishes a dependent.</summary>
    public async Task CommitAsync(bool finishes, CancellationToken token, bool mayReportAhead = false)
    {
        if (finishes != (dependent != 0))
        {
            throw new InvalidOperationException(finishes
                ? "only a transaction from JoinTransactionAsync finishes; call CommitAsync"
                : "only the owner commits; call FinishAsync");
        }
        var span = finishes || isOver ? null : TraceSpan.Commit(this);
        if (!await TraceSpan.EndWith(span, EndAsync(isFailure: true, StepsAsync)).ConfigureAwait(false))
        {
            throw HasEnded();
        }

        async Task StepsAsync(Ending steps)
        {
            FailIfCancelled();
            FailIfSendWasRefused();
            if (enclosure is { IsClosed: false })
            {
                Fail("the commit", new InvalidOperationException("WithinAsync has not returned yet; await it first"));
            }
            else if (enclosure is null && token.IsCancellationRequested)
            {
                await steps.RollBackAsync(() => fault is null ? Verdict.None : Judge(null)).ConfigureAwait(false);
                throw new OperationCanceledException("rolled back: the commit was cancelled", token);
            }
            if (fault is null && finishes && lastSends.Count > 0)
            {
                try
                {
                    await FlushAsync(lastSends.Count).ConfigureAwait(false);
                }
                catch (RequestException)
                {
                    // It is the fault now.
                }
            }
            if (fault is not null)
            {
                await steps.RollBackAsync(() => Judge(null)).ConfigureAwait(false);
                throw RolledBack("rolled back");
            }
            steps.MayReportAhead = mayReportAhead;
            await (finishes ? steps.FinishAsync(dependent) : steps.CommitAsync(lastSends)).ConfigureAwait(false);
        }
    }

    public async Task RollBackAsync(Verdict verdict)
    {
        if (!await EndAsync(isFailure: false, steps => steps.GiveUpAsync(() => verdict, null)).ConfigureAwait(false))
        {
            throw HasEnded();
        }
    }

    /// <summary>Rolls back because of this exception, unless the work has ended.</summary>
    public Task AbandonAsync(Exception cause) =>
        EndAsync(isFailure: true, steps => steps.GiveUpAsync(() => Judge(cause), cause));

    /// <summary>The same with the last known exception. After a prepare, any outcome is fine.</summary>
    public async Task CloseAsync()
    {
        try
        {
            await EndAsync(isFailure: true, steps => steps.RollBackAsync(() => Judge(null))).ConfigureAwait(false);
        }
        catch (OutcomeUnknownException)
        {
            // The messages follow the database.
        }
    }

    /// <summary>Stops a waiting call, and leaves the transaction only the rollback.</summary>
    public Task DoomAsync(string call, Exception error) => InLastTurnAsync(() => Task.FromResult(Fail(call, error)));

    /// <summary>Rolls back at the queue managers, while another thread may use the joined connections.</summary>
    /// <param name="verdict">Its reason says what has timed out.</param>
    /// <param name="disconnects">Whether to close those connections. Otherwise the end rolls them back.</param>
    public Task AbortAsync(Verdict verdict, bool disconnects) => InLastTurnAsync(async () =>
    {
        if (!isOver)
        {
            Fail("the transaction", new TimeoutException(verdict.Reason));
            if (disconnects)
            {
                databases.ForEach(database => database.Release());
            }
            var steps = NewEnding();
            steps.IsAhead = true;
            await steps.TellAsync(verdict).ConfigureAwait(false);
        }
        return true;
    });

    private static InvalidOperationException HasEnded() => new("this transaction has ended; begin another one");

    private void CheckUsable()
    {
        FailIfCancelled();
        FailIfSendWasRefused();
        if (isOver || fault is not null)
        {
            throw isOver ? HasEnded() : RolledBack("the transaction can only be rolled back");
        }
    }

    private void FailIfSendWasRefused()
    {
        // The database of a shared transaction may be in another process.
        if (refusedSend is not null
            && (!server.IsOfMessaging || databases.Count > 0 || enclosure is not null || isShared || IsDependent))
        {
            Fail("a send", refusedSend);
        }
    }

    /// <summary>Reads the response to a receive.</summary>
    private async Task<List<ReceivedMessage>> TakeAsync(Session from, string queue, Fields answer)
    {
        List<ReceivedMessage> batch = [];
        var isMany = answer.Is(Wire.Reply.ReceivedMany);
        if (answer.Is(Wire.Reply.NoMessage))
        {
            HeldUp = answer.Text(Wire.NoMessage.HeldUp);
        }
        else
        {
            var received = isMany ? answer.Messages(Wire.ReceivedMany.Messages) : [answer];
            if (name is null)
            {
                var begun = answer.Message(isMany ? Wire.ReceivedMany.Begun : Wire.Received.Begun);
                Begun(begun.Text(Wire.Begun.Gtrid), timeoutMs);
                isHeld = begun.Flag(Wire.Begun.Held);
                if (MayGroup && received.Count > 1)
                {
                    BeginGroup(answer);
                }
            }
            foreach (var each in received)
            {
                var message = await ReceivedMessage.ReadAsync(from, each).ConfigureAwait(false);
                receivedBytes += message.Body.Length;
                hasCiphertext |= message.AllHeaders.Exists(header => header.Key == Encryption.Header);
                batch.Add(message);
            }
            batchSizes[queue] = Math.Max(batch.Count, batchSizes.TryGetValue(queue, out var earlier) ? earlier : 0);
        }
        // A commit during a receive would remove messages before the caller has worked on them.
        return ending.IsCancellationRequested
            ? throw new InvalidOperationException("the transaction was ended during this receive")
            : batch;
    }

    private async Task<Fields?> FlushIfFullAsync(List<OutgoingMessage> added)
    {
        lastSendsBytes += added.Sum(copy => copy.StoredBytes);
        // The transaction has to own a staged body, however its commit ends.
        var isFull = lastSendsBytes > Bodies.PartBytes || lastSends.Count >= Check.MessagesMax;
        return isFull ? await FlushAsync(lastSends.Count).ConfigureAwait(false) : null;
    }

    private Task<Fields> FlushAsync(int count)
    {
        var request = new Proto().Message(Wire.Send.Transaction, name)
            .Messages(Wire.Send.Messages, lastSends.Take(count));
        lastSends.RemoveRange(0, count);
        (orderedSends, lastSendsBytes) = (0, lastSends.Count > 0 ? lastSendsBytes : 0);
        return MustSucceedAsync("a send", session!.AskAsync(Ask.Send, request));
    }

    private async Task<Enlisted> EnlistAtCoordinatorAsync(
        string resource, int marker, CancellationToken stop, Anchor? anchor = null)
    {
        var (own, _) = await BeginAsync(null, stop).ConfigureAwait(false);
        var isOfAdapter = inAdapter is not null && marker == Wire.EnlistMarker.Within;
        var request = new Proto().Text(Wire.Enlist.Gtrid, Id).Text(Wire.Enlist.Resource, resource)
            .Number(Wire.Enlist.Dependent, dependent)
            .Number(Wire.Enlist.Marker, marker).Flag(Wire.Enlist.Script, true)
            .Number(Wire.Enlist.LimitMs, isOfAdapter ? Math.Max(1, Left) : 0)
            .Flag(Wire.Enlist.EndsSession, isOfAdapter || marker == Wire.EnlistMarker.Joined)
            .Message(Wire.Enlist.Anchor, anchor?.Encode());
        try
        {
            var enlist = own.AskUntilAsync(Ask.Enlist, request, Math.Max(WaitMargin, WaitsEnd - Clock.Now), stop);
            return await MayBeRefusedAsync($"joining {resource}", enlist).ConfigureAwait(false) is { } answer
                ? new(answer, own, Id!, deadline)
                : throw Fail($"joining {resource}", stop.IsCancellationRequested
                    ? new OperationCanceledException(stop)
                    : new JoinException($"{resource} takes no more transactions for now", isRetryable: true));
        }
        catch (RefusedException error)
        {
            refusedResource = error;
            throw;
        }
    }

    /// <summary>Begins the transaction if necessary. Another queue manager joins on first use.</summary>
    private async Task<Target> BeginAsync(string? remote, CancellationToken stop)
    {
        var own = await EnterAsync(stop).ConfigureAwait(false);
        if (name is null)
        {
            var begin = own.AskAsync(Ask.Begin, new Proto().Number(Wire.Begin.TimeoutMs, timeoutMs));
            Begun((await MustSucceedAsync("the begin", begin).ConfigureAwait(false)).Text(Wire.Begun.Gtrid), timeoutMs);
        }
        if (remote is null)
        {
            return new(own, name);
        }
        if (remotes.Find(each => each.Name.Equals(remote, StringComparison.OrdinalIgnoreCase)) is not { } branch)
        {
            var enlisted = await EnlistAtCoordinatorAsync(remote, Wire.EnlistMarker.Last, stop).ConfigureAwait(false);
            var start = RemoteBranch.StartAsync(server, enlisted, stop);
            remotes.Add(branch = await MustSucceedAsync($"joining {remote}", start).ConfigureAwait(false));
        }
        return branch.Target;
    }

    private void Begun(string gtrid, long remainingMs) =>
        (Id, name, deadline) = (gtrid, new Proto().Text(Wire.Transaction.Gtrid, gtrid), Clock.Now + remainingMs);

    private Verdict Judge(Exception? given)
    {
        if (cancellation is { } cancelled)
        {
            return new(cancelled.Blame, cancelled.Reason.Message);
        }
        FailIfSendWasRefused();
        // A framework's later errors, such as a refused commit, only follow from the first one.
        var error = (enclosure is null ? given ?? fault?.Error : fault?.Error ?? given) ?? lastFailure;
        if (Verdict.RequestedBy(given) is not null)
        {
            error = given;
        }
        else if (refusedResource is not null && Verdict.Causes(error).Contains(refusedResource))
        {
            return new(Verdict.Outage, refusedResource.Message);
        }
        return Describe(error, enclosure is { IsOpened: false } ? Step.Open : Step.Work);
    }

    private Verdict Describe(Exception? error, Step step)
    {
        // A database drops the connection at a statement that is too large, and escaping can double a body.
        var losses = databases.Where(each => each.IsLost).Select(each => new Proto()
            .Number(
                Wire.DatabaseError.Condition,
                each.Enlisted.Script.Number(Wire.Script.StatementBytesMax) is > 0 and var max && 2 * receivedBytes > max
                    ? Wire.DatabaseErrorCondition.Oversized
                    : Wire.DatabaseErrorCondition.Connection)
            .Text(Wire.DatabaseError.Resource, each.Name));
        return Verdict.Of(error, step, Resources, [.. losses], hasCiphertext, IsOfWorker);
    }

    private Ending NewEnding()
    {
        databases.ForEach(database => database.StopTimer());
        var hasBatch = batchSizes.Values.Any(size => size > 1);
        return new(session, Id, databases, remotes, enclosure, hasBatch, isShared, Describe)
        {
            IsBlameless = IsGroup && cancellation?.Blame != Blame.Unknown,
            SendRows = SendRows,
            Rejection = rejection,
        };
    }

    /// <summary>Returns false if the transaction had ended before.</summary>
    /// <param name="isFailure">Whether any end but a commit makes the next batches smaller.</param>
    /// <param name="how">The steps of the end.</param>
    private async Task<bool> EndAsync(bool isFailure, Func<Ending, Task> how)
    {
        await LastTurnAsync().ConfigureAwait(false);
        if (isOver)
        {
            turns.Release();
            return false;
        }
        isOver = true;
        var steps = NewEnding();
        try
        {
            await how(steps).ConfigureAwait(false);
            return true;
        }
        catch (RolledBackException) when (steps.HasCommitted)
        {
            // The rollback has come after the database's commit.
            return true;
        }
        catch (RolledBackException error)
        {
            steps.LimitRetry(error);
            if (isHeld && !steps.HasRequestedRollback)
            {
                // A commit after the timeout does not release the messages.
                await session!.AskOrCloseAsync(Ask.Rollback, new Proto().Text(Wire.Rollback.Gtrid, Id))
                    .ConfigureAwait(false);
            }
            throw;
        }
        finally
        {
            (Outcome, Reported, Report) = (steps.Result, steps.Reported, steps.Report);
            if (session is not null)
            {
                steps.Release();
                returnSession(session);
            }
            foreach (var batch in batchSizes)
            {
                if (steps.HasCommitted)
                {
                    server.BatchLimits.Grow(batch.Key);
                }
                else if (isFailure)
                {
                    server.BatchLimits.Shrink(batch.Key, batch.Value);
                }
            }
            turns.Release();
        }
    }

    /// <summary>Takes the turn of the end, and stops a call that is still waiting.</summary>
    private Task LastTurnAsync()
    {
        ending.Cancel();
        return turns.TakeAsync(CancellationToken.None);
    }

    private async Task<T> InLastTurnAsync<T>(Func<Task<T>> step)
    {
        await LastTurnAsync().ConfigureAwait(false);
        try
        {
            return await step().ConfigureAwait(false);
        }
        finally
        {
            turns.Release();
        }
    }

    /// <summary>Runs a call with a token that both the caller and the end of the transaction can cancel.</summary>
    private async Task<T> InTurnAsync<T>(Func<CancellationToken, Task<T>> call, CancellationToken token)
    {
        try
        {
            await turns.TakeAsync(token).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            lastFailure = error;
            throw;
        }
        try
        {
            lastFailure = null;
            using var both = CancellationTokenSource.CreateLinkedTokenSource(token, ending.Token);
            return await call(both.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            lastFailure = error;
            token.ThrowIfCancellationRequested();
            throw Fail("a call", new InvalidOperationException("the transaction was ended during this call"));
        }
        catch (Exception error)
        {
            lastFailure = error;
            throw;
        }
        finally
        {
            turns.Release();
        }
    }

    private async Task<T> NoteRefusalAsync<T>(Task<T> send)
    {
        try
        {
            return await send.ConfigureAwait(false);
        }
        catch (RefusedException error)
        {
            refusedSend ??= error;
            throw;
        }
    }

    private Task<T> MustSucceedAsync<T>(string call, Task<T> action) => WatchAsync(call, action, mayBeRefused: false);

    /// <summary>Awaits a call whose refusal leaves the transaction usable, unless that is a group.</summary>
    private Task<T> MayBeRefusedAsync<T>(string call, Task<T> action) =>
        WatchAsync(call, action, mayBeRefused: !IsGroup);

    private async Task<T> WatchAsync<T>(string call, Task<T> action, bool mayBeRefused)
    {
        try
        {
            return await action.ConfigureAwait(false);
        }
        catch (Exception error) when (!mayBeRefused || error is not RefusedException { MayHaveHappened: false })
        {
            Fail(call, error);
            throw;
        }
    }

    private Exception Fail(string call, Exception error)
    {
        fault ??= (call, error);
        return error;
    }

    private RolledBackException RolledBack(string words)
    {
        var (call, error) = fault!.Value;
        var isRetryable = error is not HandfastException { IsRetryable: false };
        return new($"{words}: {call} failed: {error.Message}", Id, isRetryable, error);
    }
}
