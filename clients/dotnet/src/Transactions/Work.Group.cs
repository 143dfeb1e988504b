namespace Handfast;

/// <summary>What a transaction does differently if the calls of a <see cref="Group"/> share it.</summary>
internal sealed partial class Work
{
    /// <summary>It is below <c>deadlock_timeout</c>, so that the group yields, and not a web request.</summary>
    public const int LockTimeoutMs = 100;

    private const int IdsPerMessage = 4;

    private static readonly string LimitLockWaits =
        $"SELECT pg_catalog.set_config('lock_timeout', '{LockTimeoutMs}', true) "
        + $"WHERE pg_catalog.current_setting('lock_timeout')::interval NOT BETWEEN '1 ms' AND '{LockTimeoutMs} ms'";

    /// <summary>The unused IDs that the receive has reserved for sends.</summary>
    private Queue<string>? reservedIds;

    /// <summary>
    /// How many of <see cref="lastSends"/> no later send may pass. The rest are from the running call's
    /// <see cref="SendWithCommitAsync"/>.
    /// </summary>
    private int orderedSends;

    /// <summary>Whether the messages of the first receive get a call each.</summary>
    public bool MayGroup { get; init; }

    public bool IsGroup { get; private set; }

    /// <summary>Fails a group, even if the handler catches the error.</summary>
    public Work Alone(string call) => IsGroup
        ? throw Fail(call, new InvalidOperationException($"{call} needs a transaction that no other call shares"))
        : this;

    /// <summary>Follows each call of a group, and throws if no other may start.</summary>
    public Task EndCallAsync() => InTurnAsync(stop =>
    {
        orderedSends = lastSends.Count;
        return EnterAsync(stop);
    }, CancellationToken.None);

    /// <summary>Returns whether any database has such a limit.</summary>
    public async Task<bool> LimitLockWaitsAsync(Func<string, Task>? execute)
    {
        if (enclosure is { Enlisted.IsPostgres: true })
        {
            await execute!(LimitLockWaits).ConfigureAwait(false);
        }
        foreach (var database in databases.Where(each => each.Enlisted.IsPostgres))
        {
            await database.ExecuteAsync(LimitLockWaits).ConfigureAwait(false);
        }
        return Resources.Exists(each => each.IsPostgres);
    }

    /// <summary>
    /// Follows the failure of a group, whose rows have committed by themselves if an earlier call has ended the
    /// adapter's transaction (P129). At MariaDB and MySQL, the script prevents that. An absent marker proves nothing if
    /// the failure itself can have ended the transaction, as a deadlock does at SQL Server. A handler may report that
    /// as a retry.
    /// </summary>
    public async Task RejectIfCallHasEndedAsync(Func<string, Task> execute, Exception failure)
    {
        if (enclosure!.Enlisted.IsMysql || cancellation is not null
            || Verdict.Causes(failure).OfType<RetryAfterException>().Any())
        {
            return;
        }
        if (DatabaseError.In(failure) is not { } error || (error.Database == "postgres"
            && (await ClassifyAsync(failure).ConfigureAwait(false)).Blame == Blame.Message))
        {
            await RejectIfMarkerIsGoneAsync(execute, execute).ConfigureAwait(false);
        }
    }

    private void BeginGroup(Fields received) =>
        (IsGroup, reservedIds) = (true, new(SendResult.Expand(
            received.Messages(Wire.ReceivedMany.ReservedIds), IdsPerMessage * Check.MessagesMax)));

    /// <summary>Lets the messages travel with the commit, under reserved IDs.</summary>
    private async Task<SendResult> SendReservedAsync(Session to, Sending sending)
    {
        var stage = Bodies.StageAsync(to, sending.Copies, sending.Row);
        var messages = await MustSucceedAsync("a send", stage).ConfigureAwait(false);
        var ids = messages.ConvertAll(_ => reservedIds!.Dequeue());
        lastSends.InsertRange(orderedSends, messages.Zip(ids, (each, id) => each.Text(Wire.NewMessage.ReservedId, id)));
        orderedSends += messages.Count;
        await FlushIfFullAsync(sending.Copies).ConfigureAwait(false);
        return new(ids.GetRange(0, sending.Count), IsRepeated: false);
    }

    private Task FlushOrderedAsync() => orderedSends > 0 ? FlushAsync(orderedSends) : Task.CompletedTask;
}
