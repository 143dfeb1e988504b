using System.Collections.Concurrent;

namespace Handfast;

/// <summary>Looks up the public keys that a server has: its users' signing keys, and its queues' recipients.</summary>
internal sealed class RegisteredKeys
{
    private readonly ConcurrentDictionary<string, Known> byId = new();

    public static async Task<PublicKey> RecipientAsync(Server server, string queue, CancellationToken token)
    {
        var answer = await server.AskAsync(Ask.ShowRecipient, new Proto().Text(1, queue), token).ConfigureAwait(false);
        return answer.Has(1) ? PublicKey.FromDer(answer.Bytes(1)) : throw new BadEncryptionException(
            $"{queue} has no recipient; set one with: handfast queue set {queue} --recipient FILE");
    }

    public async Task<Signer> VerifyAsync(
        Server server, ReceivedMessage message, string? signedFor, CancellationToken token)
    {
        var signature = Signature.Of(message.AllHeaders);
        var id = signature.KeyId;
        // A repair of the server's time can date later messages before an answer that lies in the future.
        if (!byId.TryGetValue(id, out var known) || known.AsOf > DateTimeOffset.UtcNow.AddSeconds(5)
            || (known.EndedAt is null && message.ArrivedAt >= known.AsOf))
        {
            var request = new Proto().Text(1, id);
            var answer = await server.AskAsync(Ask.ListSigningKeys, request, token).ConfigureAwait(false);
            var key = answer.Messages(1).FirstOrDefault()
                ?? throw new BadSignatureException($"key {id} is not registered");
            known = new(key.Text(2), PublicKey.FromDer(key.Bytes(3)), key.Time(4), Clock.Time(answer.Number(2)));
            byId[id] = known;
        }
        return message.ArrivedAt >= known.EndedAt
            ? throw new BadSignatureException($"key {id} was dropped before the message arrived")
            : signature.Verify(known.User, known.Key, message, signedFor);
    }

    /// <summary>The server's answer about a signing key. Without an end, it holds only until <c>AsOf</c>.</summary>
    private sealed record Known(string User, PublicKey Key, DateTimeOffset? EndedAt, DateTimeOffset AsOf);
}
