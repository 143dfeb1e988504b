namespace Handfast;

/// <summary>
/// A transaction's branch at another queue manager. The client starts it with an xid from the coordinator, works in it,
/// and ends it before the commit. The coordinator then prepares and commits it without the client.
/// </summary>
internal sealed class RemoteBranch(string name, Session session, Proto xid)
{
    private bool isActive = true;
    private bool isRolledBack;

    public string Name => name;

    public bool IsActive => isActive;

    public Target Target => new(session, new Proto().Message(Wire.Transaction.Xid, xid));

    /// <summary>Checks that the address leads to the registered queue manager (P3), and starts the branch.</summary>
    public static async Task<RemoteBranch> StartAsync(Server coordinator, Enlisted enlisted, CancellationToken token)
    {
        var name = enlisted.Kind == "service" ? enlisted.Name : throw enlisted.IsNoKindFor("Queues");
        Session session;
        try
        {
            var address = enlisted.Resource.Text(Wire.Resource.Address);
            var server = coordinator.Other(address, ServiceKeys.Find(name, address));
            session = await server.TakeAsync(token).ConfigureAwait(false);
        }
        catch (RequestException error)
        {
            throw new JoinException($"queue manager {name} cannot join: {error.Message}", error.IsRetryable, error);
        }
        try
        {
            if (!session.ManagerId.SequenceEqual(enlisted.Resource.Bytes(Wire.Resource.ResourceId)))
            {
                throw new JoinException($"the server at {session.Server} is not the registered {name}; "
                    + $"register it again with: handfast resource add {name} --service URL");
            }
            var given = enlisted.Xid;
            var xid = new Proto().Number(Wire.Xid.FormatId, given.Number(Wire.Xid.FormatId))
                .Bytes(Wire.Xid.Gtrid, given.Bytes(Wire.Xid.Gtrid)).Bytes(Wire.Xid.Bqual, given.Bytes(Wire.Xid.Bqual));
            var start =
                new Proto().Message(Wire.BranchStart.Xid, xid).Number(Wire.BranchStart.TimeoutMs, enlisted.LeftMs);
            await session.AskAsync(Ask.BranchStart, start).ConfigureAwait(false);
            return new(name, session, xid);
        }
        catch
        {
            session.Dispose();
            throw;
        }
    }

    /// <summary>From now on the branch waits for its coordinator, even if this client is lost.</summary>
    public async Task EndAsync()
    {
        var end = new Proto().Message(Wire.BranchEnd.Xid, xid);
        await session.AskAsync(Ask.BranchEnd, end, Session.AnsweredWithin).ConfigureAwait(false);
        isActive = false;
    }

    public async Task RollBackAsync(Verdict verdict)
    {
        if (!isRolledBack)
        {
            (isRolledBack, isActive) = (true, false);
            var rollback = new Proto().Message(Wire.BranchRollback.Xid, xid)
                .Message(Wire.BranchRollback.Blame, verdict.Encode());
            await session.AskOrCloseAsync(Ask.BranchRollback, rollback).ConfigureAwait(false);
        }
    }

    public void Release()
    {
        if (isActive)
        {
            session.Dispose();
        }
        session.Server.Keep(session);
    }
}
