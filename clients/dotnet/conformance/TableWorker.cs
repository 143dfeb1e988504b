using System.Data.Common;
using System.Globalization;
using System.Net;
using System.Net.Sockets;
using Handfast.Tests;

namespace Handfast.Conformance;

/// <summary>The worker that the conformance suite's table runs. The suite steers each call over a socket.</summary>
internal static class TableWorker
{
    /// <summary>On a busy host, a first delivery takes seconds to compile its code and to load the driver.</summary>
    private static readonly TimeSpan ColdStartMax = TimeSpan.FromSeconds(10);

    private static readonly HttpClient Http = new(new SocketsHttpHandler { UseProxy = false });
    private static readonly HandfastClient Client = new();

    private static string Resource => Setting("RESOURCE")!;

    public static async Task<int> RunAsync()
    {
        using var stop = new CancellationTokenSource();
        using var signal = CrashHistory.CancelOnTermination(stop);
        // The driver blocks its threads.
        ThreadPool.SetMinThreads(64, 1);
        var worker = new HandfastWorker(Client)
        {
            Around = PrintAsync,
            Grace = Setting("GRACE_MS") is { } grace ? Millis(grace) : null,
        };
        Group.TimeFactor = Number(Setting("GROUP_TIME_FACTOR") ?? "1");
        try
        {
            var handlers = Array.ConvertAll(Setting("HANDLERS")!.Split(' '), each => each.Split(','));
            Array.ForEach(handlers, each => Register(worker, each));
            var hurried = handlers.Where(each => Millis(each[3]) < ColdStartMax).Select(each => each[1]).Distinct();
            foreach (var database in hurried.Select(DatabaseFor).OfType<HandlerDatabase<DbTransaction>>())
            {
                await WarmUpAsync(database);
            }
            await (Setting("UNTIL_EMPTY") == "1" ? worker.RunUntilEmptyAsync(stop.Token) : worker.RunAsync(stop.Token));
            return 0;
        }
        catch (Exception error) when (error is HandfastException or ArgumentException)
        {
            Console.Error.WriteLine(error);
            return 1;
        }
    }

    private static void Register(HandfastWorker worker, string[] fields)
    {
        var options = new HandlerOptions
        {
            Concurrency = Number(fields[2]),
            Timeout = Millis(fields[3]),
            CommitEvery = Number(fields.ElementAtOrDefault(4) ?? "1"),
        };
        _ = Setting("BATCH") is { } batch
            ? worker.HandleBatch(fields[0], Number(batch), (_, _, _) => Task.CompletedTask, options)
            : DatabaseFor(fields[1]) is { } database ? worker.Handle(
                fields[0], database, (tx, message, db, token) => HandleAsync(tx, message.Text, db, token), options)
            : worker.Handle(fields[0], (tx, message, token) => HandleAsync(tx, message.Text, null, token), options);
    }

    /// <summary>Handles a message of its own, so that a row's short timeout is left to the row.</summary>
    private static async Task WarmUpAsync(HandlerDatabase<DbTransaction> database)
    {
        await using var from = await Client.CreateTemporaryQueueAsync();
        await using var to = await Client.CreateTemporaryQueueAsync();
        await Client.SendAsync(from.Name, "warm-up");
        var worker = new HandfastWorker(Client) { Log = (_, _, _) => { } };
        await worker.Handle(from.Name, database, async (tx, message, db, token) =>
        {
            await db.ExecuteAsync("select 1");
            await tx.SendAsync(to.Name, message.Text, token);
        }).RunUntilEmptyAsync();
    }

    private static HandlerDatabase<DbTransaction>? DatabaseFor(string mode) => mode switch
    {
        "none" => null,
        "join" => HandlerDatabase.Join(Resource, Connect),
        "within" => new TestDatabase(Resource, Setting("DATABASE")!).Within(),
        _ => throw new ArgumentException($"unknown mode {mode}"),
    };

    private static async Task PrintAsync(IReadOnlyList<ReceivedMessage> messages, Func<Task> next)
    {
        Console.WriteLine($"before {messages[0].Text}");
        Console.WriteLine($"after {messages[0].Text} {(await Tasks.FailureOfAsync(next) is null ? "ok" : "failed")}");
    }

    private static async Task HandleAsync(
        HandfastTransaction tx, string body, DbTransaction? db, CancellationToken token)
    {
        using var control = new TcpClient { NoDelay = true };
        await control.ConnectAsync(IPAddress.Loopback, Number(Setting("CONTROL")!), CancellationToken.None);
        using var lines = new StreamReader(control.GetStream());
        for (var answer = body; answer is not null;)
        {
            await control.GetStream().WriteAsync(Bytes.Of($"{answer}\n"), CancellationToken.None);
            var line = await lines.ReadLineAsync(CancellationToken.None) ?? throw new EndOfStreamException();
            answer = await ExecuteAsync(line, tx, db, token);
        }
    }

    /// <summary>Returns the answer to a line, or null if the handler is to return.</summary>
    private static async Task<string?> ExecuteAsync(
        string line, HandfastTransaction tx, DbTransaction? db, CancellationToken token) => line.Split(' ', 2) switch
        {
            ["sql", var sql] => await OkAsync(db!.ExecuteAsync(sql)),
            ["wrapped", var sql] => await Tasks.FailureOfAsync(() => db!.ExecuteAsync(sql)) is { } cause
                ? throw new InvalidOperationException("the changes could not be saved", cause)
                : "ok",
            ["try-sql", var sql] => await OkAsync(Tasks.FailureOfAsync(() => db!.ExecuteAsync(sql))),
            ["bad-value"] => await OkAsync(db!.ExecuteAsync("insert into stock (amount) values (?)", ulong.MaxValue)),
            ["outside", var rest] when rest.Split(' ', 2) is [var url, var sql] =>
                await OkAsync(Task.Run(() => ExecuteOutside(url, sql), CancellationToken.None)),
            ["send", var rest] when rest.Split(' ', 2) is [var queue, var body] =>
                await OkAsync(tx.SendAsync(queue, body, token)),
            ["send-id", var rest] when rest.Split(' ', 2) is [var queue, var body] =>
                await tx.SendAsync(queue, body, token),
            ["send-waiting", var rest] when rest.Split(' ', 2) is [var queue, var body] =>
                await tx.SendAsync(queue, new(body), new() { Wait = TimeSpan.FromSeconds(1) }, token),
            ["try-send", var rest] when rest.Split(' ', 2) is [var queue, var body] =>
                await OkAsync(Tasks.FailureOfAsync(() => tx.SendAsync(queue, body, token))),
            ["try-db-commit"] => await OkAsync(Tasks.FailureOfAsync(() => db!.CommitAsync(CancellationToken.None))),
            ["within", var rest] when rest.Split(' ', 2) is [var queue, var body] =>
                await OkAsync(PlaceAsync(queue, body)),
            ["spawn", var body] => await OkAsync(Task.FromResult(HandleAsync(tx, body, db, token))),
            ["id"] => tx.Id,
            ["try-commit"] => await OkAsync(Tasks.FailureOfAsync(() => tx.CommitAsync(token))),
            ["try-receive", var queue] =>
                await OkAsync(Tasks.FailureOfAsync(() => tx.ReceiveAsync(queue, TimeSpan.Zero, token))),
            ["call", var port] => await OkAsync(Http.GetStringAsync($"http://127.0.0.1:{Number(port)}/", token)),
            ["misuse"] => await OkAsync(tx.JoinAsync(Resource, db!.Connection!, token)),
            ["cancelled"] => token.IsCancellationRequested ? "yes" : "no",
            ["stopping"] => tx.Stopping.IsCancellationRequested ? "yes" : "no",
            ["return"] => null,
            ["fail", var text] => throw new InvalidOperationException(text),
            ["reject", var text] => throw new RejectException(text),
            ["retry", var delay] => throw new RetryAfterException(Millis(delay)),
            _ => throw new ArgumentException($"unknown line {line}"),
        };

    /// <summary>A function of a web application, which knows nothing of the handler.</summary>
    private static async Task PlaceAsync(string queue, string body)
    {
        await using var connection = Connect();
        await using var work = await connection.BeginTransactionAsync();
        await work.ExecuteAsync("insert into booking (body) values (?)", body);
        await Client.WithinAsync(Resource, sql => work.ExecuteAsync(sql), tx => tx.SendAsync(queue, body));
        await work.CommitAsync();
    }

    private static void ExecuteOutside(string url, string sql)
    {
        using var connection = Drivers.Open(url);
        connection.Execute(sql);
    }

    private static async Task<string> OkAsync(Task step)
    {
        await step;
        return "ok";
    }

    private static DbConnection Connect() => Drivers.Open(Setting("DATABASE")!);

    private static string? Setting(string name) => Environment.GetEnvironmentVariable($"WORKER_{name}");

    private static int Number(string text) => int.Parse(text, CultureInfo.InvariantCulture);

    private static TimeSpan Millis(string text) => TimeSpan.FromMilliseconds(Number(text));
}
