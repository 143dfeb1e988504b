namespace Handfast;

/// <summary>Opens a session with one address.</summary>
internal delegate Task<Session> Connector(Address address, int withinMs, CancellationToken token);

/// <summary>
/// Chooses the server for a new session (P75). The members of a cluster are tried side by side, so that one which hangs
/// delays nobody.
/// </summary>
internal sealed class Members(List<Address> listed, bool isPinned)
{
    /// <summary>
    /// The timeout of each step of a connect. It covers the three seconds for which a follower waits for a leader.
    /// </summary>
    private const int ConnectWithin = 5_000;

    /// <summary>The same for the leader that a follower has named. The client then keeps the relayed session.</summary>
    private const int LeaderConnectWithin = 1_000;

    /// <summary>After the loss of a leader, requests wait this long for the next one.</summary>
    private const long FailoverWithin = 3_000;
    private const int FailoverPause = 20;
    private const int MemberPause = 250;

    private volatile List<Address> learned = [];

    /// <summary>The manager ID of the cluster, from the first session.</summary>
    private volatile byte[]? cluster;
    private long lostAt = -FailoverWithin;

    public bool IsCluster => listed.Count > 1 || cluster is not null;

    public void NoteLoss() => Interlocked.Exchange(ref lostAt, Clock.Now);

    public async Task<Session> ConnectAsync(Connector connect, bool hasKey, CancellationToken token)
    {
        var session = await (IsCluster
            ? new Race(this, connect, Usable(hasKey)).RunAsync(token)
            : connect(listed[0], ConnectWithin, token)).ConfigureAwait(false);
        var members = session.Welcome.Texts(Wire.Welcome.Members);
        if (IsCluster || members.Count > 0)
        {
            cluster = session.ManagerId;
        }
        learned = [.. members.Take(Address.ListMax).Select(session.Address.Named).OfType<Address>().Except(listed)];
        var leader = session.Welcome.TextOrNull(Wire.Welcome.Leader) is { } named ? session.Address.Named(named) : null;
        if (leader is null || !Usable(hasKey).Contains(leader))
        {
            return session;
        }
        try
        {
            var direct = await AttemptAsync(connect, leader, LeaderConnectWithin).ConfigureAwait(false);
            session.Dispose();
            return direct;
        }
        catch (RequestException)
        {
            return session;
        }
    }

    /// <summary>A key goes to a learned address only under the pinned authority, or on loopback (S13).</summary>
    private List<Address> Usable(bool hasKey) =>
        [.. listed, .. learned.Where(each => isPinned || each.IsLocal || !hasKey)];

    private async Task<Session> AttemptAsync(Connector connect, Address address, int withinMs)
    {
        Session session;
        try
        {
            session = await connect(address, withinMs, CancellationToken.None).ConfigureAwait(false);
        }
        catch (RequestException error) when (!error.IsRetryable && !listed.Contains(address))
        {
            // The application did not choose a learned address, so a refusal there must not make it give up.
            throw new UnreachableException($"the member at {address} cannot be used: {error.Message}", error);
        }
        if (cluster is { } own && !own.SequenceEqual(session.ManagerId))
        {
            session.Dispose();
            throw new UnreachableException($"the server at {address} does not belong to the cluster of this client; "
                + "if the cluster was replaced, create a new client", null, Outage.OtherCluster);
        }
        return session;
    }

    /// <summary>
    /// One connect to all addresses. It fails once each has failed and the time for a failover has passed. A single
    /// server is used only if no other address answers, because it may be a wiped member that was started anew.
    /// </summary>
    private sealed class Race(Members members, Connector connect, List<Address> addresses)
    {
        private readonly long began = Clock.Now;
        private readonly Signal ended = new();
        private readonly Dictionary<Address, Exception> failures = [];
        private long until = Interlocked.Read(ref members.lostAt) + FailoverWithin;
        private int running = addresses.Count;
        private Session? winner;
        private Session? single;

        public async Task<Session> RunAsync(CancellationToken token)
        {
            addresses.ForEach(address => Background.Start("connect", () => KeepTrying(address)));
            var hasEnded = await ended.WaitAsync(Clock.Forever, token).ConfigureAwait(false);
            lock (failures)
            {
                ended.Set();
                var failure = failures.Values.OrderBy(Relevance).LastOrDefault();
                if (hasEnded && winner is null && single is not null && Relevance(failure) == 0)
                {
                    return single;
                }
                single?.Dispose();
                return winner ?? throw (hasEnded ? failure! : new OperationCanceledException(token));
            }
        }

        /// <summary>
        /// A member that waits for a leader counts most, because a retry may then succeed whatever the others say.
        /// </summary>
        private static int Relevance(Exception? error) => error switch
        {
            UnreachableException unreachable => 2 * (int)unreachable.Outage,
            RequestException { IsRetryable: true } => 0,
            _ => 3,
        };

        private void KeepTrying(Address address)
        {
            while (!ended.IsSet)
            {
                try
                {
                    Succeeded(Blocking.Run(() => members.AttemptAsync(connect, address, ConnectWithin)));
                    break;
                }
                catch (Exception error)
                {
                    var pause = Failed(address, error);
                    if (error is not RequestException { IsRetryable: true } || Clock.Now >= began + ConnectWithin)
                    {
                        break;
                    }
                    Thread.Sleep(pause);
                }
            }
            if (Interlocked.Decrement(ref running) == 0)
            {
                ended.Set();
            }
        }

        private void Succeeded(Session session)
        {
            lock (failures)
            {
                var isMember = members.cluster is not null || session.Welcome.Has(Wire.Welcome.Members);
                if (ended.IsSet || (!isMember && single is not null))
                {
                    session.Dispose();
                }
                else if (isMember)
                {
                    winner = session;
                    ended.Set();
                }
                else
                {
                    single = session;
                }
                if (!isMember)
                {
                    Failed(
                        session.Address,
                        new UnreachableException($"{session.Address} is not a member of a cluster", null));
                }
            }
        }

        /// <summary>Returns the pause before the next attempt.</summary>
        private int Failed(Address address, Exception error)
        {
            lock (failures)
            {
                failures[address] = error;
                if (error is UnreachableException { Outage: Outage.NoLeader })
                {
                    until = Math.Max(until, began + FailoverWithin);
                }
                if (Clock.Now < until)
                {
                    return FailoverPause;
                }
                if (failures.Count == addresses.Count)
                {
                    ended.Set();
                }
                return MemberPause;
            }
        }
    }
}
