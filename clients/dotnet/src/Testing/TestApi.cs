using System.Net;
using System.Net.Http;
using System.Text;
using System.Text.Json.Nodes;

namespace Handfast.Testing;

/// <summary>The HTTP requests with which a fixture sets up its server, and asks what is left to process.</summary>
internal sealed class TestApi(string server) : IDisposable
{
    private const long AttachedWithin = 60_000;
    private const int PollMs = 10;

    private readonly HttpClient http =
        new(new SocketsHttpHandler { UseProxy = false }) { BaseAddress = new(new Uri(server), "/v1/") };

    public Task ResetAsync() => RequestAsync(
        "HANDFAST_TEST_SERVER must name a `handfast serve --for-tests`, but its reset", "test/reset", Json([]));

    public async Task ApplyAsync(string file)
    {
        var content = new ByteArrayContent(await File.ReadAllBytesAsync(file).ConfigureAwait(false));
        await RequestAsync($"applying {file}", "test/definitions", content).ConfigureAwait(false);
    }

    public async Task RegisterAsync(string resource, string url, bool twoPhase)
    {
        var (what, until) = ($"registering {resource}", Clock.Now + AttachedWithin);
        var definition = new StringContent(Definition(resource, url, twoPhase));
        var applied = await RequestAsync(what, "definitions", definition).ConfigureAwait(false);
        if (applied!["changes"]!.AsArray().Count == 0)
        {
            await RequestAsync(what, $"resources/{resource}/repair", Json([])).ConfigureAwait(false);
        }
        while (true)
        {
            var all = await RequestAsync(what, "resources", null).ConfigureAwait(false);
            var found = all!.AsArray().First(each => (string?)each!["name"] == resource)!;
            if ((bool)found["attached"]!)
            {
                return;
            }
            if (Clock.Now >= until)
            {
                throw new TimeoutException($"the server cannot use {resource}: {found["problem"]}");
            }
            await Task.Delay(PollMs).ConfigureAwait(false);
        }
    }

    /// <summary>Waits for sends that are under way, ends retry delays, and returns the number of messages.</summary>
    public async Task<long> SettleAsync(IEnumerable<string> queues)
    {
        var body = Json(new() { ["queues"] = new JsonArray([.. queues.Select(each => JsonValue.Create(each))]) });
        return (long)(await RequestAsync("draining", "test/settle", body).ConfigureAwait(false))!["messages"]!;
    }

    public void Dispose() => http.Dispose();

    private static string Definition(string resource, string url, bool twoPhase)
    {
        var (engine, address) = url.Split(':', 2) switch
        {
            ["postgres" or "postgresql", _] => ("postgres", url),
            ["mysql" or "mariadb", _] => ("mysql", url),
            ["odbc", _] => ("odbc", url),
            ["sqlite", var file] => ("sqlite", Path.GetFullPath(file)),
            // The text is not quoted, because a connection string may have a password.
            _ => throw new ArgumentException(
                "give the database as a URL, such as postgres://app@127.0.0.1/shop or sqlite:shop.db", nameof(url)),
        };
        // A schema keeps Handfast's tables away from a setup that empties those of the application.
        // One that is named like the database's user would become that user's default schema.
        return $"""
            [resources.{TomlString(resource)}]
            kind = "{engine}-{(twoPhase ? "two-phase" : "marker")}"
            address = {TomlString(address)}
            {(engine == "postgres" ? "schema = 'handfast_fixture'" : "")}
            """;
    }

    private static string TomlString(string text) => "\"" + string.Concat(
        text.Select(each => each is '"' or '\\' || char.IsControl(each) ? $"\\u{(int)each:x4}" : $"{each}")) + "\"";

    private static StringContent Json(JsonObject body) => new(body.ToJsonString(), Encoding.UTF8, "application/json");

    /// <summary>Makes a POST, or a GET if there is no body. <paramref name="what"/> begins an error's text.</summary>
    private async Task<JsonNode?> RequestAsync(string what, string path, HttpContent? body)
    {
        using var request = new HttpRequestMessage(body is null ? HttpMethod.Get : HttpMethod.Post, path);
        request.Content = body;
        using var response = await http.SendAsync(request).ConfigureAwait(false);
        var answer = response.Content.Headers.ContentType?.MediaType is "application/json" or "application/problem+json"
            ? JsonNode.Parse(await response.Content.ReadAsStringAsync().ConfigureAwait(false))
            : null;
        return response.StatusCode is HttpStatusCode.OK or HttpStatusCode.NoContent
            ? answer
            : throw new HandfastException(
                $"{what} has failed at {server}: {(string?)answer?["detail"] ?? response.ReasonPhrase}", false);
    }
}
