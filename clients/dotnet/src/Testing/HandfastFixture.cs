namespace Handfast.Testing;

/// <summary>
/// An empty server for one test, in any test framework. Until it is disposed of, every client in the process connects
/// to it, whatever that client's URL and whenever it was created. Parallel tests therefore take turns.
/// </summary>
/// <remarks>
/// The server is a new process of <c>HANDFAST_PROGRAM</c>, or of <c>handfast</c> on the <c>PATH</c>. If
/// <c>HANDFAST_TEST_SERVER</c> has the URL of a <c>handfast serve --for-tests</c>, that one is emptied and used.
/// </remarks>
public sealed class HandfastFixture : IDisposable, IAsyncDisposable
{
    private static readonly TimeSpan TurnWithin = TimeSpan.FromMinutes(10);
    private static readonly SemaphoreSlim Turn = new(1);

    private readonly ServerProcess? process;
    private readonly TestApi api;
    private int isDisposed;

    private HandfastFixture(string url, ServerProcess? process) =>
        (Url, Client, api, this.process) = (url, new(url, ""), new(url), process);

    /// <summary>The server's URL, which another process needs in <c>HANDFAST_SERVER</c>.</summary>
    public string Url { get; }

    /// <summary>A client for the test's own sends and assertions.</summary>
    public HandfastClient Client { get; }

    /// <summary>Waits until no other fixture runs, and starts or empties the server.</summary>
    /// <param name="definitions">
    /// The path of a definitions file. Only its queues and subscriptions are applied, so it can be that of production.
    /// </param>
    public static async Task<HandfastFixture> StartAsync(string? definitions = null)
    {
        if (!await Turn.WaitAsync(TurnWithin).ConfigureAwait(false))
        {
            throw new TimeoutException($"another HandfastFixture is still running after {TurnWithin}; dispose of it");
        }
        HandfastFixture? fixture = null;
        try
        {
            if (Secrets.Variable("HANDFAST_TEST_SERVER") is { } shared)
            {
                fixture = new(shared, null);
                await fixture.api.ResetAsync().ConfigureAwait(false);
            }
            else
            {
                var process = await ServerProcess.StartAsync().ConfigureAwait(false);
                fixture = new(process.Url, process);
            }
            if (definitions is not null)
            {
                await fixture.api.ApplyAsync(definitions).ConfigureAwait(false);
            }
            Route.BeginRedirect(fixture.Url);
            return fixture;
        }
        catch
        {
            End(fixture);
            throw;
        }
    }

    /// <summary>
    /// Registers the test's database, and waits until transactions can use it. Call it after the test's tables have
    /// been created, and again if the test drops all tables.
    /// </summary>
    /// <param name="resource">The name that the application uses.</param>
    /// <param name="url">
    /// <c>postgres://USER@HOST/NAME</c>, <c>mysql://USER@HOST/NAME</c>, <c>odbc://USER@SOURCE</c> or
    /// <c>sqlite:FILE</c>. A password belongs in <c>HANDFAST_PASSWORD_RESOURCE</c>, before the server starts.
    /// </param>
    /// <param name="twoPhase">Whether PostgreSQL or MySQL commits in two phases.</param>
    public Task AddDatabaseAsync(string resource, string url, bool twoPhase = false) =>
        api.RegisterAsync(Check.NotNull(resource, nameof(resource)), Check.NotNull(url, nameof(url)), twoPhase);

    /// <summary>
    /// Runs the worker's handlers, one transaction at a time, until no message is left for them. Retry delays are
    /// skipped, and scheduled messages stay. It throws the first exception of a handler, other than a
    /// <see cref="RejectException"/> or a <see cref="RetryAfterException"/>.
    /// </summary>
    /// <param name="worker">A worker that is not running.</param>
    /// <param name="timeout">No transaction begins after this time, by default 60 seconds.</param>
    /// <exception cref="HandfastException">A message has been delivered 100 times, or a queue is missing.</exception>
    /// <exception cref="TimeoutException">Messages are left, for example because the test has locked them.</exception>
    public async Task DrainAsync(HandfastWorker worker, TimeSpan? timeout = null)
    {
        ObjectDisposedException.ThrowIf(isDisposed != 0, this);
        using var drain = new Drain(Check.NotNull(worker, nameof(worker)), api);
        await drain.RunAsync(Clock.Millis(timeout, nameof(timeout)) ?? 60_000).ConfigureAwait(false);
    }

    /// <summary>Ends a private server, deletes its data, and lets the next fixture start.</summary>
    public void Dispose()
    {
        if (Interlocked.Exchange(ref isDisposed, 1) == 0)
        {
            End(this);
        }
    }

    /// <inheritdoc cref="Dispose"/>
    public ValueTask DisposeAsync()
    {
        Dispose();
        return default;
    }

    private static void End(HandfastFixture? fixture)
    {
        try
        {
            Route.EndRedirect();
            fixture?.Client.Dispose();
            fixture?.api.Dispose();
            fixture?.process?.Dispose();
        }
        finally
        {
            Turn.Release();
        }
    }
}
