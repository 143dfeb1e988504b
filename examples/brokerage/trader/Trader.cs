// A trader's desk: `Trader KEY FILE` signs, encrypts and sends the trades in the file, one JSON object on each line.
using System.Text.Json.Nodes;
using Handfast;

var (own, broker) = (PrivateKey.Read(args[0]), PublicKey.Read("broker.pub"));
await using var handfast = await HandfastClient.ConnectAsync();

foreach (var line in File.ReadLines(args[1]))
{
    var trade = JsonNode.Parse(line)!;
    // The key keeps an account's trades in order. Once drops a repeated id for 24 hours, so never reuse an id.
    var message = new OutgoingMessage(line) { Key = $"{trade["account"]}", SignWith = own, EncryptTo = broker };
    await handfast.SendAsync("trades", message, new SendOptions { Once = $"trade-{trade["id"]}" });
}
