using System.Data;
using System.Data.Common;

namespace Handfast;

/// <summary>Runs a handler in the database transaction that an adapter has begun. Let its exceptions pass.</summary>
/// <param name="database">What the handler gets, such as a <c>DbContext</c> or the services of a scope.</param>
/// <param name="execute">Runs a statement without parameters and results in that transaction.</param>
/// <param name="flush">
/// Runs after each call of the handler, to write what the ORM has buffered. With
/// <see cref="HandlerOptions.CommitEvery"/>, it must also clear the entities that the ORM tracks.
/// </param>
public delegate Task WithinCallback<in T>(T database, Func<string, Task> execute, Func<Task>? flush = null);

internal delegate Task DatabaseHandler<in T>(IReadOnlyList<ReceivedMessage> messages, T database);

/// <summary>How the handlers of a worker use a database. <see cref="HandlerDatabase"/> creates one.</summary>
/// <typeparam name="T">What a handler gets for its statements.</typeparam>
public sealed class HandlerDatabase<T>
{
    internal HandlerDatabase(
        Dictionary<string, Func<DbConnection>> joined, Func<Delivery, DatabaseHandler<T>, Task> run) =>
        (Joined, RunAsync) = (joined, run);

    /// <summary>The functions that create the connections of each consumer, by resource.</summary>
    internal Dictionary<string, Func<DbConnection>> Joined { get; }

    /// <summary>Adds the database to the delivery's transaction, and calls the handler.</summary>
    internal Func<Delivery, DatabaseHandler<T>, Task> RunAsync { get; }

    internal bool IsPerCall { get; private init; }

    /// <summary>
    /// Gives each call of a handler a value of its own, such as a scope of services, also if several calls share a
    /// transaction (<see cref="HandlerOptions.CommitEvery"/>).
    /// </summary>
    /// <param name="around">Gets the transaction's value, and awaits the handler once with that of the call.</param>
    public HandlerDatabase<TCall> PerCall<TCall>(Func<T, Func<TCall, Task>, Task> around)
    {
        Check.NotNull(around, nameof(around));
        return new(Joined, (delivery, handler) => RunAsync(delivery, async (messages, shared) =>
        {
            Task? call = null;
            await around(shared, own => call is null ? call = CallAsync(own) : throw Misuse()).ConfigureAwait(false);
            // The function may have swallowed the handler's exception.
            await (call is { IsCompleted: true } ? call : throw Misuse()).ConfigureAwait(false);

            async Task CallAsync(TCall own) => await handler(messages, own).ConfigureAwait(false);
        }))
        { IsPerCall = true };

        static JoinException Misuse() => new("the function of PerCall must call the handler once, and await it");
    }
}

/// <summary>The ways in which the work of a handler at a registered database commits with its messages.</summary>
public static class HandlerDatabase
{
    internal static readonly HandlerDatabase<object?> None =
        new([], (delivery, handler) => delivery.CallEachAsync(messages => handler(messages, null)));

    /// <summary>Gives the handler a driver's transaction, which Handfast begins and commits.</summary>
    /// <param name="resource">The name under which the database is registered.</param>
    /// <param name="connect">
    /// Creates a new connection, as <c>DbDataSource.CreateConnection</c> does. The worker opens one for each unit of
    /// concurrency, and replaces it after a failure.
    /// </param>
    /// <param name="isolation">Read committed, repeatable read or serializable.</param>
    public static HandlerDatabase<DbTransaction> Join(
        string resource, Func<DbConnection> connect, IsolationLevel? isolation = null)
    {
        Check.NotNull(resource, nameof(resource));
        var all = Join(new Dictionary<string, Func<DbConnection>> { [resource] = connect }, isolation);
        return new(all.Joined, (delivery, handler) =>
            all.RunAsync(delivery, (messages, joined) => handler(messages, joined[resource])));
    }

    /// <summary>Joins several databases, of which all but one need two-phase commit. The keys are resources.</summary>
    public static HandlerDatabase<IReadOnlyDictionary<string, DbTransaction>> Join(
        IReadOnlyDictionary<string, Func<DbConnection>> connect, IsolationLevel? isolation = null)
    {
        var level = isolation is { } given ? Check.Isolation(given) : null;
        var functions = Check.NotNull(connect, nameof(connect))
            .ToDictionary(each => each.Key, each => Check.NotNull(each.Value, nameof(connect)));
        return new(functions, async (delivery, handler) =>
        {
            Dictionary<string, DbTransaction> joined = [];
            foreach (var resource in functions.Keys)
            {
                var connection = delivery.Connections[resource];
                joined[resource] = await delivery.Transaction.Work
                    .JoinAsync(resource, connection, level, delivery.Cancellation, isOfWorker: true)
                    .ConfigureAwait(false);
            }
            await delivery.CallEachAsync(messages => handler(messages, joined)).ConfigureAwait(false);
        });
    }

    /// <summary>Runs the handler in a transaction that an ORM begins and commits.</summary>
    /// <param name="resource">The name under which the database is registered, without two-phase commit.</param>
    /// <param name="adapter">
    /// Runs for each transaction. It begins a database transaction, awaits the callback, and commits. After an
    /// exception it rolls back. A failure before the callback counts as an outage.
    /// </param>
    public static HandlerDatabase<T> Within<T>(string resource, Func<WithinCallback<T>, Task> adapter)
    {
        Check.NotNull(resource, nameof(resource));
        Check.NotNull(adapter, nameof(adapter));
        return new([], (delivery, handler) => RunWithinAsync(resource, adapter, delivery, handler));
    }

    private static async Task RunWithinAsync<T>(
        string resource, Func<WithinCallback<T>, Task> adapter, Delivery delivery, DatabaseHandler<T> handler)
    {
        Task? within = null;
        try
        {
            await adapter((database, execute, flush) => within = delivery.Transaction.Work
                .WithinAdapterAsync(
                    resource,
                    Check.NotNull(execute, nameof(execute)),
                    () => delivery.CallEachAsync(messages => HandleAsync(messages, database, flush), execute),
                    delivery.Cancellation))
                .ConfigureAwait(false);
        }
        catch (Exception error) when (within is null)
        {
            // The adapter does not see the messages, so they cannot have caused this.
            throw new JoinException($"the adapter of {resource} has failed: {error.Message}", isRetryable: true, error);
        }
        if (within is not { IsCompleted: true })
        {
            // A commit would consume messages that no handler has finished.
            throw new JoinException($"the adapter of {resource} has returned without awaiting its callback");
        }
        // The adapter may have swallowed the handler's exception.
        await within.ConfigureAwait(false);
        delivery.Transaction.Work.NoteAdapterReturned();

        async Task HandleAsync(IReadOnlyList<ReceivedMessage> messages, T database, Func<Task>? flush)
        {
            await handler(messages, database).ConfigureAwait(false);
            await (flush?.Invoke() ?? Task.CompletedTask).ConfigureAwait(false);
        }
    }
}
