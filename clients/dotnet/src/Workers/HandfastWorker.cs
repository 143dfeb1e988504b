using System.Diagnostics;

namespace Handfast;

/// <summary>
/// Calls a handler for each message of its queue, in a transaction. Returning commits, and an exception rolls back.
/// Register all handlers first, and then call <see cref="RunAsync"/>.
/// </summary>
/// <remarks>
/// A handler's token is cancelled at <see cref="HandlerOptions.Timeout"/>, within 30 seconds of the loss of its
/// message, and at the end of <see cref="Grace"/>. Its transaction then rolls back, even if it returns. During an
/// outage of the server or a database, or while a queue is missing, the worker retries with pauses of up to 5 seconds.
/// </remarks>
/// <param name="client">The client, which the worker does not dispose of.</param>
public sealed class HandfastWorker(HandfastClient client)
{
    private readonly List<Handler> handlers = [];
    private int isRunning;

    /// <summary>
    /// Gets the level, the text and any exception of each event, from several threads. By default it writes to standard
    /// error.
    /// </summary>
    public Action<TraceLevel, string, Exception?> Log { get; set => field = Check.NotNull(value, nameof(Log)); } =
        (_, text, error) => Console.Error.WriteLine($"Handfast: {text}{Environment.NewLine}{error}".TrimEnd());

    /// <summary>
    /// The time from a stop until running handlers are cancelled, at most 24 hours. That counts no failure. With null,
    /// the default, they run until their timeouts.
    /// </summary>
    public TimeSpan? Grace
    {
        get;
        set => field = value < TimeSpan.Zero || value > TimeSpan.FromHours(24)
            ? throw new ArgumentOutOfRangeException(nameof(value), $"Grace must be from zero to 24 hours, not {value}")
            : value;
    }

    /// <summary>
    /// Runs around each call of a handler, with its messages. It must await its second argument once, which runs the
    /// join or the adapter, the handler and the commit, and throws their failures. It cannot change their result.
    /// If calls share a transaction (<see cref="HandlerOptions.CommitEvery"/>), that argument runs only the handler,
    /// and a failure that is repeated singly is an <see cref="OperationCanceledException"/>.
    /// </summary>
    public Func<IReadOnlyList<ReceivedMessage>, Func<Task>, Task>? Around
    {
        get;
        set => field = value?.GetInvocationList().Length > 1
            ? throw new ArgumentException("a worker has one Around; call the others from it", nameof(value))
            : value;
    }

    internal RunningCalls Calls { get; } = new();

    internal HandfastClient Client { get; } = Check.NotNull(client, nameof(client));

    /// <summary>
    /// A message that a receive has awaited for longer has no backlog behind it, so a report ahead would only delay its
    /// sends.
    /// </summary>
    internal long LoneAfterMs { get; set; } = 50;

    internal List<Handler> Handlers => handlers.Count > 0
        ? handlers
        : throw new InvalidOperationException("the worker has no handler; register one with Handle");

    /// <summary>Registers a handler that uses no database.</summary>
    /// <returns>This worker.</returns>
    public HandfastWorker Handle(
        string queue,
        Func<HandfastTransaction, ReceivedMessage, CancellationToken, Task> handler,
        HandlerOptions? options = null)
    {
        Check.NotNull(handler, nameof(handler));
        return Handle(queue, HandlerDatabase.None, (tx, message, _, token) => handler(tx, message, token), options);
    }

    /// <summary>Registers a handler whose database work commits with its receive and its sends.</summary>
    /// <returns>This worker.</returns>
    public HandfastWorker Handle<T>(
        string queue,
        HandlerDatabase<T> database,
        Func<HandfastTransaction, ReceivedMessage, T, CancellationToken, Task> handler,
        HandlerOptions? options = null)
    {
        Check.NotNull(handler, nameof(handler));
        return HandleBatch(queue, 1, database, (tx, batch, db, token) => handler(tx, batch[0], db, token), options);
    }

    /// <summary>
    /// Registers a handler for up to <paramref name="max"/> messages (1 to 1,000) that share a transaction. If a batch
    /// fails, each of its messages is redelivered alone.
    /// </summary>
    /// <returns>This worker.</returns>
    public HandfastWorker HandleBatch(
        string queue,
        int max,
        Func<HandfastTransaction, IReadOnlyList<ReceivedMessage>, CancellationToken, Task> handler,
        HandlerOptions? options = null)
    {
        Check.NotNull(handler, nameof(handler));
        return HandleBatch(
            queue, max, HandlerDatabase.None, (tx, batch, _, token) => handler(tx, batch, token), options);
    }

    /// <summary>Registers a handler for batches, whose database work commits with its receives and sends.</summary>
    /// <returns>This worker.</returns>
    public HandfastWorker HandleBatch<T>(
        string queue,
        int max,
        HandlerDatabase<T> database,
        Func<HandfastTransaction, IReadOnlyList<ReceivedMessage>, T, CancellationToken, Task> handler,
        HandlerOptions? options = null)
    {
        Check.NotNull(database, nameof(database));
        Check.NotNull(handler, nameof(handler));
        var name = QueueNames.One(queue);
        if (isRunning != 0)
        {
            throw new InvalidOperationException($"the worker is running; register the handler of {name} before");
        }
        if (handlers.Exists(each =>
            each.Queue.Equals(name, StringComparison.OrdinalIgnoreCase) && each.Options.Selector == options?.Selector))
        {
            throw new ArgumentException($"queue {name} has a handler already", nameof(queue));
        }
        if (options?.CommitEvery > 1 && (max > 1 || database is HandlerDatabase<IServiceProvider> { IsPerCall: false }))
        {
            throw new ArgumentException(max > 1
                ? "a batch shares a transaction already; use CommitEvery with Handle"
                : "with CommitEvery, the calls would share the adapter's scope; create one for each with PerCall",
                nameof(options));
        }
        handlers.Add(new(name, Check.Count(max), options?.Copy() ?? new(), database.Joined, delivery =>
            database.RunAsync(
                delivery, (messages, db) => handler(delivery.Transaction, messages, db, delivery.Cancellation))));
        return this;
    }

    /// <summary>Runs the handlers until the token is cancelled, and returns when they have finished.</summary>
    /// <exception cref="HandfastException">
    /// The server refuses a selector, a handler hangs with its locks, or more than 100 handlers hang.
    /// </exception>
    /// <exception cref="ObjectDisposedException">The client has been disposed of.</exception>
    public Task RunAsync(CancellationToken cancellationToken = default) =>
        SuperviseAsync(untilEmpty: false, cancellationToken);

    /// <summary>
    /// Like <see cref="RunAsync"/>, but also returns once no message is available. It waits for a retry only if
    /// other messages wait behind it, and throws if one has waited for two minutes. It also throws after five attempts
    /// in a row have met an outage or an error of the schema.
    /// </summary>
    public Task RunUntilEmptyAsync(CancellationToken cancellationToken = default) =>
        SuperviseAsync(untilEmpty: true, cancellationToken);

    private async Task SuperviseAsync(bool untilEmpty, CancellationToken token)
    {
        var consumers = Handlers.SelectMany(each => Enumerable.Repeat(each, each.Options.Concurrency))
            .Select(each => new Consumer(this, each) { ReportsAhead = !untilEmpty }).ToList();
        if (Interlocked.Exchange(ref isRunning, 1) != 0)
        {
            throw new InvalidOperationException("the worker is running already");
        }
        try
        {
            using var stop = CancellationTokenSource.CreateLinkedTokenSource(token);
            using var graceOver = new CancellationTokenSource();
            using var grace = stop.Token.Register(() => graceOver.CancelAfter(Grace ?? Timeout.InfiniteTimeSpan));
            handlers.ForEach(each => Log(TraceLevel.Info, $"receiving from {each.Queue} at {Client.Server}", null));
            await new Supervisor(consumers, Log, untilEmpty, stop, graceOver).RunAsync().ConfigureAwait(false);
            Log(TraceLevel.Info, "stopped", null);
        }
        finally
        {
            Volatile.Write(ref isRunning, 0);
        }
    }
}
