namespace Handfast;

/// <summary>Hands each new token in <c>HANDFAST_KEY_FILE</c> to an open session (S41).</summary>
internal static class Renewal
{
    private const int ReadIntervalMs = 1_000;

    /// <summary>
    /// A renewal has no response, so it is repeated in case the server could not verify the token yet.
    /// </summary>
    private const long RepeatedAfter = 20_000;

    /// <summary>
    /// Runs until the link ends. It has no reference to the session, so that a forgotten one is collected.
    /// </summary>
    public static void Start(Link link, string first) => Background.Start("renewal", () =>
    {
        var (sent, sentAt) = (first, Clock.Now);
        while (link.End is null)
        {
            var token = Secrets.AccessKeyOr(sent);
            if (Secrets.IsToken(token) && (token != sent || Clock.Now - sentAt >= RepeatedAfter))
            {
                link.Send(null, Ask.RenewToken.Frames(0, new Proto().Text(Wire.RenewToken.Token, token)));
                (sent, sentAt) = (token, Clock.Now);
            }
            Thread.Sleep(ReadIntervalMs);
        }
    });
}
