namespace Handfast;

/// <summary>
/// Leads a client to its server. While a test fixture runs, that is the fixture's server, whatever the client's URL. A
/// client never returns from there, so work that outlives its test cannot reach a real server.
/// </summary>
internal sealed class Route(Server server)
{
    private static readonly CancellationTokenSource Testing = new();

    /// <summary>It is compared by reference, so that each fixture gets new sessions even at the same URL.</summary>
    private static volatile Redirect? redirect;

    private readonly object gate = new();
    private Redirect? followed;

    /// <summary>Is cancelled when the first fixture of this process starts.</summary>
    public static CancellationToken TestsBegun => Testing.Token;

    public Server Server
    {
        get
        {
            lock (gate)
            {
                if (server.IsClosed)
                {
                    throw new ObjectDisposedException(nameof(HandfastClient));
                }
                if (redirect is { } current && !ReferenceEquals(current, followed))
                {
                    server.Close();
                    (server, followed) = (new(current.Url, "") { IsOfMessaging = server.IsOfMessaging }, current);
                }
                return server;
            }
        }
    }

    public static void BeginRedirect(string url)
    {
        Testing.Cancel();
        redirect = new(url);
    }

    public static void EndRedirect() => redirect = null;

    public void Close()
    {
        lock (gate)
        {
            server.Close();
        }
    }

    private sealed record Redirect(string Url);
}
