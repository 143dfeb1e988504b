using System.Data.Common;
using System.Text.Json;

namespace Handfast.Conformance;

/// <summary>Converts messages and errors between the driver protocol and the client's types.</summary>
internal static class Values
{
    public static Dictionary<string, object?> Failure(Exception error)
    {
        var kind = error switch
        {
            RefusedException => "refused",
            UnreachableException => "unreachable",
            RequestException => "lost",
            RolledBackException => "rolled-back",
            OutcomeUnknownException => "unknown",
            HeuristicException => "heuristic",
            JoinException => "join",
            BadSignatureException => "bad-signature",
            BadEncryptionException => "bad-encryption",
            UndeliveredException => "undelivered",
            FormatException => "application",
            DbException or { InnerException: DbException } => "database",
            OperationCanceledException => "cancelled",
            ArgumentException or InvalidOperationException => "invalid",
            _ => "driver",
        };
        return new()
        {
            ["error"] = kind,
            ["text"] = kind == "driver" ? error.ToString() : error.Message,
            ["retryable"] = error is HandfastException { IsRetryable: true },
            ["code"] = (int?)(error as RefusedException)?.Code,
            ["transaction"] = (error as NotCommittedException)?.TransactionId,
            ["message"] = (error as UndeliveredException)?.MessageId,
            ["class"] = (error as UndeliveredException)?.AcknowledgmentClass,
        };
    }

    public static List<OutgoingMessage> Messages(Command send) =>
        [.. send.List("messages").Select(each => Message(new(each), send))];

    public static SendOptions SendOptions(Command send) =>
        new() { Wait = send.Wait, Once = send.Text("once"), Express = send.Flag("express") };

    public static PeekOptions PeekOptions(Command peek) => new()
    {
        Max = (int)(peek.Number("max") ?? 100),
        After = peek.Text("after"),
        Before = peek.Text("before"),
        IncludeHeld = peek.Flag("held"),
        Wait = peek.Wait,
    };

    public static object Describe(SendResult sent) => new { ids = sent.Ids, repeated = sent.IsRepeated };

    public static object Describe(Outcome outcome) =>
        new { state = JsonNamingPolicy.KebabCaseLower.ConvertName(outcome.State.ToString()) };

    public static object Describe(Signer signer) => new
    {
        signer = signer.Name,
        key_id = signer.KeyId,
        nonce = signer.Nonce,
        signed_at_ms = signer.SignedAt.ToUnixTimeMilliseconds(),
    };

    public static object Describe(ReceivedMessage message) => new
    {
        id = message.Id,
        body = message.Body,
        label = message.Label,
        correlation_id = message.CorrelationId,
        priority = message.Priority,
        headers = message.Headers.Select(header => new object[] { header.Key, header.Value }),
        response_queue = message.ResponseQueue,
        key = message.Key,
        deliver_at_ms = message.DeliverAt?.ToUnixTimeMilliseconds(),
        attempts = message.Attempts,
        abandoned = message.Abandoned,
        deliveries = message.Deliveries,
        redelivered = message.Redelivered,
        place = message.Place,
        held = message.HeldBy is not null,
        dead_letter =
            message.DeadLetter is { } dead
                ? new { queue = dead.Queue, reason = dead.Reason, error = dead.Error }
                : null,
        acknowledgment_class = message.AcknowledgmentClass,
        class_number = message.AcknowledgmentClass is null ? (int?)null : message.ClassNumber,
        topic = message.Topic,
        encrypted_for = message.EncryptedFor,
    };

    private static OutgoingMessage Message(Command given, Command send)
    {
        var message = new OutgoingMessage(given.Base64("body"))
        {
            Label = given.Text("label") ?? "",
            CorrelationId = given.Base64("correlation_id"),
            ResponseQueue = given.Text("response_queue"),
            TimeToBeReceived = given.Millis("time_to_be_received_ms"),
            DropExpired = given.Flag("drop_expired"),
            Key = given.Text("key"),
            Delay = send.Millis("after_ms"),
            DeliverAt = send.Number("at_ms") is { } time ? DateTimeOffset.FromUnixTimeMilliseconds(time) : null,
            Acknowledge = Enum.Parse<Acknowledge>(string.Join(',', ["none", .. send.Texts("acknowledge")]), true),
            AcknowledgeTo = send.Text("acknowledge_to"),
            TimeToReachQueue = send.Millis("time_to_reach_queue_ms"),
            Journal = send.Flag("journal"),
            DeadLetterAtSource = send.Flag("dead_letter_at_source"),
            TraceTo = send.Text("trace_to"),
            SignWith = send.Text("sign") is { } own ? PrivateKey.Read(own) : null,
            EncryptTo = send.Text("encrypt_to") is { } other ? PublicKey.Read(other) : null,
        };
        message.Priority = (int)(given.Number("priority") ?? message.Priority);
        foreach (var header in given.List("headers"))
        {
            message.Headers[(string)header[0]!] = Convert.FromBase64String((string)header[1]!);
        }
        return message;
    }
}
