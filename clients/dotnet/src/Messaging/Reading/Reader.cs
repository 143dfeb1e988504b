namespace Handfast.Messaging;

/// <summary>A queue that is open for receives and peeks. Each returns null if no message comes in time.</summary>
internal sealed class Reader : IDisposable
{
    private static readonly TimeSpan PauseAfterFailure = TimeSpan.FromMilliseconds(100);

    private readonly CancellationTokenSource closing = new();
    private readonly object gate = new();
    private readonly PendingReceives pending = new();
    private readonly MessageQueue owner;
    private readonly Machine machine;

    /// <summary>The queue's name at its machine.</summary>
    private readonly string queue;

    /// <summary>Throws if this is an outgoing queue that the program has not asked for.</summary>
    private readonly Lazy<bool> isMeant;
    private readonly Browser browser;
    private readonly Exclusivity? exclusivity;
    private int calls;
    private volatile State state;
    private volatile bool hasExisted;

    public Reader(MessageQueue owner, Machine machine, string name, bool isExclusive)
    {
        (this.owner, this.machine, queue) = (owner, machine, machine.ToServer(name));
        isMeant = new(
            () => owner.IsAdmin || OutgoingQueues.CheckIsNone(machine, name), LazyThreadSafetyMode.PublicationOnly);
        browser = new(machine.Client, queue, closing.Token);
        exclusivity = isExclusive ? new(machine.Client, queue) : null;
    }

    /// <summary>How the latest call has ended.</summary>
    private enum State
    {
        New,
        Working,
        Failed,
    }

    /// <summary>Fails if the queue cannot be read.</summary>
    public void Probe() => Call(() => browser.Previous(0, withoutBody: true));

    /// <summary>Reads a message that is there already, and returns the rest of the work for another thread.</summary>
    public Func<Message?> Begin(Deadline deadline, Func<Deadline, Message?> read) =>
        ReadAtOnce(deadline, read, mayRead: true, out var pause) ?? (() =>
        {
            Thread.Sleep(pause);
            return read(deadline);
        });

    /// <summary>The same for a receive from the head, which must not pass the receives that began before it.</summary>
    public Func<Message?> BeginReceive(Deadline deadline)
    {
        if (ReadAtOnce(deadline, now => Receive(now, null, null), pending.IsEmpty, out var pause) is { } result)
        {
            return result;
        }
        var call = pending.Add(deadline);
        return () =>
        {
            try
            {
                Thread.Sleep(pause);
                pending.AwaitTurn(call);
                return Call(() => Take(null, deadline, async transaction =>
                {
                    var received = await ReceiveAsync(transaction, deadline).ConfigureAwait(false);
                    // The next call need not wait for this one's commit.
                    pending.Remove(call);
                    return received;
                }));
            }
            finally
            {
                pending.Remove(call);
            }
        };
    }

    public Message[] PeekAll() => Call(() => browser.All(withoutBodies: false).Select(Wrap).ToArray());

    public Message? Peek(Deadline deadline) =>
        Call(() => browser.Head(deadline) is { } head ? Wrap(head) : null);

    public Message? Peek(Deadline deadline, Cursor cursor, PeekAction action) => Call(() =>
    {
        if (action == PeekAction.Current && cursor is { IsAtMessage: true, Position: { } position })
        {
            return Wrap(browser.At(position) ?? throw AlreadyReceived());
        }
        cursor.MoveBehind();
        if (browser.Next(cursor.Position, deadline) is not { } message)
        {
            return null;
        }
        cursor.MoveTo(message);
        return Wrap(message);
    });

    public Message? Peek(Search search, Deadline deadline) => Call(() => search.Matches(browser, deadline)
        .Select(match => browser.At(Browser.LookupIdOf(match)))
        .OfType<ReceivedMessage>()
        .Select(Wrap)
        .FirstOrDefault());

    /// <summary>Without <paramref name="work"/>, the receive is a transaction of its own.</summary>
    public Message? Receive(Deadline deadline, Cursor? cursor, SharedTransaction? work) => Call(() =>
        cursor is null
            ? Take(work, deadline, transaction => ReceiveAsync(transaction, deadline))
            : TakeAtCursor(Cursor.Checked(cursor, PeekAction.Current), deadline, work));

    public Message? Receive(Search search, Deadline deadline, SharedTransaction? work) => Call(() =>
        search.Matches(browser, deadline)
            .Select(match => TakeAt(Browser.LookupIdOf(match), deadline, work))
            .FirstOrDefault(message => message is not null));

    /// <summary>Returns false if the queue has no such message that is free.</summary>
    public bool Move(long lookupId, string target, SharedTransaction? work) =>
        Call(() => browser.At(lookupId)) is not null
        && Call(() => TakeAt(lookupId, default, work, machine.ToServer(target)), hasTarget: true) is not null;

    /// <summary>Returns when the waiting calls have ended, so that no later message is taken.</summary>
    public void Dispose()
    {
        closing.Cancel();
        lock (gate)
        {
            while (calls > 0)
            {
                Monitor.Wait(gate);
            }
        }
        exclusivity?.Dispose();
    }

    /// <summary>Checks the queue, and returns the outcome of a read that needs no wait, or else null.</summary>
    /// <remarks>Without the pause, a handler that always begins again would spin as long as the reads fail.</remarks>
    private Func<Message?>? ReadAtOnce(
        Deadline deadline, Func<Deadline, Message?> read, bool mayRead, out TimeSpan pause)
    {
        pause = state == State.Failed ? PauseAfterFailure : TimeSpan.Zero;
        if (state != State.Working)
        {
            Probe();
        }
        if (!mayRead || pause > TimeSpan.Zero)
        {
            return null;
        }
        try
        {
            var message = read(deadline.Within(0));
            return message is not null || deadline.HasPassed ? () => message : null;
        }
        catch (Exception error)
        {
            return () => Task.FromException<Message>(error).GetAwaiter().GetResult();
        }
    }

    /// <summary>With <paramref name="hasTarget"/>, a queue that is not found is the target of a move.</summary>
    private T Call<T>(Func<T> read, bool hasTarget = false)
    {
        lock (gate)
        {
            calls += closing.IsCancellationRequested ? throw Errors.Closed() : 1;
        }
        try
        {
            _ = isMeant.Value;
            HandlerEnlistment.Current?.CheckRead(machine.FromServer(queue));
            SharedTransaction.SettleLastReceiver(machine.FromServer(queue));
            exclusivity?.Acquire();
            var result = read();
            (state, hasExisted) = (State.Working, true);
            return result;
        }
        catch (MessageQueueException error)
        {
            state = State.Failed;
            if (hasExisted && !hasTarget && error.IsRefusal(RefusalCode.QueueNotFound))
            {
                throw new MessageQueueException(
                    MessageQueueErrorCode.QueueDeleted, error.Message, error.InnerException);
            }
            throw;
        }
        finally
        {
            lock (gate)
            {
                calls--;
                Monitor.PulseAll(gate);
            }
        }
    }

    private Message Wrap(ReceivedMessage message) =>
        new Message(message, machine, owner.MessageReadPropertyFilter).WithFormatterOf(owner);

    private MessageQueueException AlreadyReceived() =>
        new(MessageQueueErrorCode.MessageAlreadyReceived, $"the message at the cursor is no longer in {queue}");

    private Task<ReceivedMessage?> ReceiveAsync(HandfastTransaction transaction, Deadline deadline) =>
        transaction.ReceiveAsync(queue, deadline.Left, null, closing.Token);

    private Message? TakeAtCursor(Cursor cursor, Deadline deadline, SharedTransaction? work)
    {
        if (cursor is { IsAtMessage: true, Position: { } position })
        {
            var taken = TakeAt(position, deadline, work) ?? throw AlreadyReceived();
            cursor.MoveBehind();
            return taken;
        }
        while (browser.Next(cursor.Position, deadline) is { } next)
        {
            var taken = TakeAt(Browser.LookupIdOf(next), deadline, work);
            cursor.MoveTo(next);
            cursor.MoveBehind();
            if (taken is not null)
            {
                return taken;
            }
        }
        return null;
    }

    /// <summary>Returns null if another reader was first. With a target, the message moves there.</summary>
    private Message? TakeAt(long lookupId, Deadline deadline, SharedTransaction? work, string? target = null)
    {
        try
        {
            return Take(work, deadline, isMove: target is not null, receive: async transaction =>
                await transaction.TakeAtAsync(queue, Browser.PlaceOf(lookupId), target, default).ConfigureAwait(false));
        }
        catch (MessageQueueException error) when (error.InnerException is RefusedException refused)
        {
            // A message that is held, and a queue that has an exclusive reader, are refused with the same code.
            if (refused.Code == RefusalCode.NotFound
                || (refused.Code == RefusalCode.SharingViolation && browser.At(lookupId) is null))
            {
                return null;
            }
            throw;
        }
    }

    private Message? Take(
        SharedTransaction? given,
        Deadline deadline,
        Func<HandfastTransaction, Task<ReceivedMessage?>> receive,
        bool isMove = false)
    {
        var name = machine.FromServer(queue);
        if (given is { IsOfHandler: true })
        {
            given = HandlerEnlistment.Current!.ForReceive(given, machine, name, exclusivity is not null);
        }
        var work = given ?? new SharedTransaction(machine);
        try
        {
            if (work.Receive(machine, receive, exclusivity, deadline, closing.Token) is not { } received)
            {
                return null;
            }
            work.NoteReceive(name);
            // A move needs no key for an encrypted body.
            var message = isMove ? Wrap(received) : Load(received, work);
            if (given is null)
            {
                if (closing.IsCancellationRequested)
                {
                    throw Errors.Closed();
                }
                work.Commit();
            }
            return message;
        }
        finally
        {
            if (given is null)
            {
                work.Rollback();
            }
        }
    }

    /// <summary>A message that the program does not get must not be committed, so a failure rolls back.</summary>
    private Message Load(ReceivedMessage received, SharedTransaction work)
    {
        try
        {
            var message = Wrap(received);
            message.LoadBody();
            return message;
        }
        catch (Exception error) when (work.IsOfHandler)
        {
            work.Doom(error, "a receive");
            throw;
        }
        catch (Exception error)
        {
            // A message for another key waits for its reader. One that its own key cannot decrypt must not.
            var isDamaged = error.InnerException is BadEncryptionException
                && HandfastSettings.DecryptionKeys.Any(key => key.PublicKey.Id == received.EncryptedFor);
            work.Rollback(isDamaged ? Blame.Message : Blame.None, error.Message);
            throw;
        }
    }
}
