using System.Net.Sockets;
using System.Text.RegularExpressions;

namespace Handfast;

/// <summary>A request that has been sent.</summary>
internal sealed class Call(Ask ask, long id)
{
    public Ask Ask { get; } = ask;

    public long Id { get; } = id;

    /// <summary>Set when the response has arrived, or the link has ended without it.</summary>
    public Signal Ended { get; } = new();

    public Fields? Response { get; set; }
}

/// <summary>
/// A connection with a thread of its own, which connects, reads the responses and wakes their callers. That thread runs
/// no code of the application, so it notices a lost connection however busy the thread pool is.
/// </summary>
internal sealed class Link : IDisposable
{
    public const int HeartbeatsMissed = 3;

    private const int HeartbeatMs = 10_000;
    private const int HeadBytesMax = 8 << 10;

    private readonly Transport transport = new();
    private readonly Signal opened = new();
    private readonly List<Call> unanswered = [];
    private long lastId;
    private volatile Exception? end;

    /// <summary>Why the link has ended, or null.</summary>
    public Exception? End => end;

    /// <summary>Whether nobody on the network can read along.</summary>
    public bool IsPrivate => transport.IsPrivate;

    public bool IsIdle
    {
        get
        {
            lock (unanswered)
            {
                return end is null && unanswered.Count == 0;
            }
        }
    }

    /// <summary>
    /// Returns whether an HTTP response says that the server, or a proxy before it, may serve the request later.
    /// </summary>
    public static bool IsOverloaded(string response) => Regex.IsMatch(response, @"^HTTP\S* (429|50[234])");

    public static string Reason(Exception error) => error.GetBaseException() switch
    {
        TimeoutException or SocketException { SocketErrorCode: SocketError.TimedOut or SocketError.WouldBlock } =>
            "no answer in time",
        var cause => cause.Message,
    };

    /// <summary>Connects and upgrades the connection. After a failure, the link has an <see cref="End"/>.</summary>
    public async Task OpenAsync(Address address, Trust? trust, Credential key, int withinMs, CancellationToken token)
    {
        Background.Start("connection", () => Run(address, trust, key, withinMs));
        // The time limit applies to each step, and this one to a step that does not keep it.
        if (!await opened.WaitAsync(3L * withinMs, token).ConfigureAwait(false))
        {
            Close(new TimeoutException());
            token.ThrowIfCancellationRequested();
        }
    }

    public Call NewCall(Ask ask) => new(ask, Interlocked.Increment(ref lastId));

    /// <summary>Writes a request. A failure ends the link. Without a call, there is no response.</summary>
    public void Send(Call? call, ArraySegment<byte> frames)
    {
        lock (unanswered)
        {
            if (end is not null)
            {
                call?.Ended.Set();
                return;
            }
            if (call is not null)
            {
                unanswered.Add(call);
            }
        }
        try
        {
            transport.Write(frames);
        }
        catch (Exception error) when (error is IOException or InvalidOperationException)
        {
            Close(error);
        }
    }

    public void Close(Exception why)
    {
        lock (unanswered)
        {
            end ??= why;
            unanswered.ForEach(call => call.Ended.Set());
            unanswered.Clear();
        }
        opened.Set();
        transport.Dispose();
    }

    public void Dispose() => Close(new IOException("the client has closed it"));

    private static void CheckUpgrade(Address address, string head)
    {
        var line = head.Split('\r')[0];
        var given = Regex.Match(head, "(?i)\r\ngrpc-message: *([^\r]*)");
        var reason = given.Success ? Uri.UnescapeDataString(given.Groups[1].Value) : line;
        if (Regex.IsMatch(line, @"^HTTP\S* 40[13]"))
        {
            throw new RefusedException(RefusalCode.AccessDenied, $"{address.Url} does not let you in: {reason}");
        }
        if (IsOverloaded(line))
        {
            throw UnreachableException.Unavailable(address.Url, reason);
        }
        if (!Regex.IsMatch(line, @"^HTTP\S* 101"))
        {
            throw new UnreadableException($"{address.Url} is no Handfast server: it answered '{line}'");
        }
    }

    private void Run(Address address, Trust? trust, Credential key, int withinMs)
    {
        try
        {
            if (trust is null)
            {
                transport.Connect(address, null, withinMs);
            }
            else
            {
                trust.Connect(transport, address, withinMs);
            }
            // The key is never sent where others can read it.
            var authorization = IsPrivate ? key.Headers : "";
            transport.Write(
                $"GET /session HTTP/1.1\r\nHost: {address}\r\nConnection: upgrade\r\n"
                + $"Upgrade: handfast\r\n{authorization}\r\n");
            CheckUpgrade(address, transport.ReadThrough("\r\n\r\n", HeadBytesMax));
            transport.LimitSilence(HeartbeatsMissed * HeartbeatMs);
            opened.Set();
            while (true)
            {
                // A message without frames is a heartbeat.
                new Fields(transport.ReadDelimited()).Messages(Wire.ServerFrames.Frames).ForEach(Deliver);
            }
        }
        catch (Exception error)
        {
            Close(error);
        }
        transport.Free();
    }

    private void Deliver(Fields frame)
    {
        var (id, response) = (frame.Number(Wire.ServerFrame.Id), frame.Message(Wire.ServerFrame.Reply).Only());
        if (response.Is(Wire.Reply.Welcome)
            && response.Number(Wire.Welcome.HeartbeatMs) is > 0 and < HeartbeatMs * 100 and var interval)
        {
            transport.LimitSilence(HeartbeatsMissed * (int)interval);
        }
        Call? call;
        lock (unanswered)
        {
            call = unanswered.Find(each => each.Id == id);
            if (call is null)
            {
                return;
            }
            unanswered.Remove(call);
        }
        call.Response = response;
        call.Ended.Set();
    }
}
