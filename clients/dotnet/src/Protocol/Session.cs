using System.Diagnostics;
using System.Reflection;

namespace Handfast;

/// <summary>A session with the server, on a connection of its own. One caller at a time uses it.</summary>
internal sealed class Session : IDisposable
{
    /// <summary>How long a request that the server answers at once may take.</summary>
    public const long AnsweredWithin = 60_000;

    /// <summary>
    /// How long a request is waited for or repeated after a failure. This allows for a restart of the server.
    /// </summary>
    public const long Patience = 15_000;

    private const int ProtocolVersion = 27;

    /// <summary>The server closes a connection that sends a larger request.</summary>
    private const int RequestBytesMax = 16 << 20;

    /// <summary>A larger request may not fit into the socket's buffer, so its write may block.</summary>
    private const int BufferedBytes = 32 << 10;

    private static readonly string Client = DescribeClient();

    private readonly Link link = new();

    private Session(Server server, Address address) => (Server, Address) = (server, address);

    /// <summary>The link's thread would otherwise keep a forgotten session, and its transaction, open.</summary>
    ~Session() => link.Dispose();

    public Server Server { get; }

    public Address Address { get; }

    public Fields Welcome { get; private set; } = new([]);

    public byte[] ManagerId => Welcome.Bytes(Wire.Welcome.ManagerId);

    private long Version => Welcome.Number(Wire.Welcome.Version);

    public bool IsClosed => link.End is not null;

    /// <summary>Whether the session is open, and all its requests are answered.</summary>
    public bool IsIdle => link.IsIdle;

    /// <summary>The temporary queue for the replies to this session's requests, once there is one.</summary>
    public string? ReplyQueue { get; set; }

    /// <summary>Connects, and agrees on a version.</summary>
    public static async Task<Session> OpenAsync(
        Server server, Address address, Trust? trust, Credential key, int withinMs, CancellationToken token)
    {
        var session = new Session(server, address);
        try
        {
            await session.link.OpenAsync(address, trust, key, withinMs, token).ConfigureAwait(false);
            if (session.link.End is { } end)
            {
                throw end as RequestException ?? new UnreachableException(
                    $"{server} cannot be reached: {Link.Reason(end)}; is it running? "
                    + "start it with: handfast serve --data DIR (or handfast-coordinator serve)",
                    end);
            }
            var hello = new Proto().Number(Wire.Hello.Version, ProtocolVersion).Text(Wire.Hello.Client, Client)
                .Flag(Wire.Hello.StrictSelectors, true);
            var welcome = await session.AskUntilAsync(Ask.Hello, hello, withinMs, token).ConfigureAwait(false);
            token.ThrowIfCancellationRequested();
            session.Welcome = welcome ?? throw session.Lost("no answer in time");
            if (session.Version < ProtocolVersion)
            {
                throw new UnreachableException($"{server} is too old: it has protocol version {session.Version}, "
                    + $"and this client needs {ProtocolVersion}; upgrade the server", null);
            }
            server.Name = session.Welcome.Text(Wire.Welcome.Name);
            if (key.Renews && session.link.IsPrivate)
            {
                Renewal.Start(session.link, key.Key);
            }
            return session;
        }
        catch (ConnectionLostException error)
        {
            throw new UnreachableException(error.Message, error);
        }
        catch
        {
            session.Dispose();
            throw;
        }
    }

    /// <summary>Gives up the connection if the response takes longer than <paramref name="withinMs"/>.</summary>
    public async Task<Fields> AskAsync(Ask ask, Proto request, long withinMs = Clock.Forever) =>
        await AnswerAsync(await StartAsync(ask, request).ConfigureAwait(false), withinMs).ConfigureAwait(false);

    /// <summary>
    /// Asks for something that the server may wait for. Null means that the request is still pending.
    /// </summary>
    public async Task<Fields?> AskUntilAsync(Ask ask, Proto request, long withinMs, CancellationToken token)
    {
        var call = await StartAsync(ask, request).ConfigureAwait(false);
        return await call.Ended.WaitAsync(withinMs, token).ConfigureAwait(false) ? Result(call) : null;
    }

    /// <summary>The same without a time limit. A cancellation leaves the request pending, and throws.</summary>
    public async Task<Fields> WaitForAsync(Ask ask, Proto request, CancellationToken token) =>
        await AskUntilAsync(ask, request, Clock.Forever, token).ConfigureAwait(false)
        ?? throw new OperationCanceledException(token);

    /// <summary>
    /// Receives. A cancellation makes the server answer at once, and the response may still have a message.
    /// </summary>
    public async Task<Fields> ReceiveAsync(Ask ask, Proto request, CancellationToken token)
    {
        var call = await StartAsync(ask, request).ConfigureAwait(false);
        if (!await call.Ended.WaitAsync(Clock.Forever, token).ConfigureAwait(false))
        {
            await AskAsync(Ask.StopWaiting, new Proto().Number(Wire.StopWaiting.Request, call.Id), Patience)
                .ConfigureAwait(false);
        }
        return await AnswerAsync(call, Patience).ConfigureAwait(false);
    }

    /// <summary>Sends a request, and does not wait for its response.</summary>
    public async Task<Call> StartAsync(Ask ask, Proto request)
    {
        if (link.End is { } end)
        {
            Server.Members.NoteLoss();
            throw new UnreachableException($"the connection to {Server} was lost before: {Link.Reason(end)}", end);
        }
        var call = link.NewCall(ask);
        var frames = ask.Frames(call.Id, request);
        if (frames.Count > RequestBytesMax)
        {
            throw new RefusedException(RefusalCode.TooLarge,
                $"the request is too large: it has {frames.Count} bytes, and the limit is {RequestBytesMax}; "
                + "send less at a time");
        }
        if (frames.Count > BufferedBytes && !Blocking.IsActive)
        {
            await Task.Run(() => link.Send(call, frames)).ConfigureAwait(false);
        }
        else
        {
            link.Send(call, frames);
        }
        return call;
    }

    public async Task<Fields> AnswerAsync(Call call, long withinMs) =>
        call.Ended.IsSet || await call.Ended.WaitAsync(withinMs, CancellationToken.None).ConfigureAwait(false)
            ? Result(call)
            : throw Lost("no answer in time");

    /// <summary>
    /// Sends a request whose effect the end of the session has too. If it fails, ends the session and returns null.
    /// </summary>
    public async Task<Fields?> AskOrCloseAsync(Ask ask, Proto request)
    {
        try
        {
            return await AskAsync(ask, request, Patience).ConfigureAwait(false);
        }
        catch (RequestException)
        {
            Dispose();
            return null;
        }
    }

    /// <summary>Renews the leases of this session (P23). Any thread may call it.</summary>
    public void KeepAlive() => link.Send(null, Ask.KeepAlive.Frames(0, new()));

    /// <summary>
    /// The server rolls back what this session has begun and not ended, and counts its messages as abandoned.
    /// </summary>
    public void Dispose()
    {
        link.Dispose();
        GC.SuppressFinalize(this);
    }

    private static string DescribeClient()
    {
        using var process = Process.GetCurrentProcess();
        var program = Assembly.GetEntryAssembly()?.GetName().Name ?? process.ProcessName;
        var version = typeof(Session).Assembly.GetName().Version?.ToString(3);
        return $"handfast-dotnet {version} ({program}, pid {process.Id})";
    }

    private Fields Result(Call call)
    {
        if (call.Response is not { } response)
        {
            throw link.End is UnreadableException unreadable
                ? new UnreadableException(unreadable.Message)
                : Lost(Link.Reason(link.End!));
        }
        if (response.Is(Wire.Reply.Refusal))
        {
            throw Refusal((RefusalCode)response.Number(Wire.Refusal.Code), response.Text(Wire.Refusal.Text));
        }
        if (!call.Ask.IsAnsweredBy(response))
        {
            Dispose();
            throw new UnreadableException(
                $"{Server} has sent a response that does not suit its request; update this client");
        }
        return response;
    }

    /// <summary>To callers, the end of a leader's epoch looks like a lost connection (P74).</summary>
    private RequestException Refusal(RefusalCode code, string text)
    {
        if (code is not (RefusalCode.NotLeader or RefusalCode.Unknown) || !Server.Members.IsCluster)
        {
            return new RefusedException(code, text);
        }
        var lost = Lost(text);
        return code == RefusalCode.Unknown && Version > 0
            ? lost
            : UnreachableException.Unavailable(Server.ToString(), text);
    }

    private ConnectionLostException Lost(string reason)
    {
        Dispose();
        Server.Members.NoteLoss();
        return new($"the connection to {Server} was lost: {reason}", mayHaveHappened: true);
    }
}
