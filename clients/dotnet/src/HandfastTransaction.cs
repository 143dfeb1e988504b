using System.Data;
using System.Data.Common;

namespace Handfast;

/// <summary>Whether a rollback counts against the messages that the transaction has received.</summary>
public enum Blame
{
    /// <summary>
    /// The messages have not caused the failure. They return to their places, and nothing is counted.
    /// </summary>
    None = Wire.BlameKind.None,

    /// <summary>The messages have caused the failure. It counts in <see cref="ReceivedMessage.Attempts"/>.</summary>
    Message = Wire.BlameKind.Message,

    /// <summary>The messages can never be processed, and are dead-lettered at once.</summary>
    Reject = Wire.BlameKind.Reject,

    /// <summary>The cause is unknown. It counts in <see cref="ReceivedMessage.Abandoned"/>.</summary>
    Unknown = Wire.BlameKind.Unknown,
}

/// <summary>
/// Receives messages, changes databases and sends messages, all or nothing. Disposing of it rolls back unless it has
/// committed. Any thread may use it.
/// </summary>
public sealed partial class HandfastTransaction : QueueOperations, IDisposable
{
    internal HandfastTransaction(Work work)
        : base(work, null)
    {
    }

    /// <summary>The ID that the server's tools show, or null until a call has begun the transaction.</summary>
    public string? Id => Work.Id;

    /// <summary>
    /// Is cancelled when the worker that runs this transaction begins to stop. The handler may still finish and commit.
    /// </summary>
    public CancellationToken Stopping { get; internal init; }

    /// <summary>
    /// Returns the queues of the queue manager that is registered under this name. It joins on first use.
    /// </summary>
    public QueueOperations Queues(string resource) =>
        new(Work.Alone("another queue manager"), Check.NotNull(resource, nameof(resource)));

    /// <summary>Adds a registered database to the transaction.</summary>
    /// <param name="resource">The name under which the database is registered.</param>
    /// <param name="connection">
    /// An open connection outside of a transaction. Keep it open until this transaction has ended.
    /// </param>
    /// <param name="cancellationToken">Ends the wait for a database that takes no more transactions for now.</param>
    /// <returns>
    /// The driver's transaction, for the commands of the work. Leave its commit, rollback and disposal to Handfast.
    /// </returns>
    public Task<DbTransaction> JoinAsync(
        string resource, DbConnection connection, CancellationToken cancellationToken = default) =>
        Work.Alone("a join").JoinAsync(
            Check.NotNull(resource, nameof(resource)),
            Check.NotNull(connection, nameof(connection)),
            null,
            cancellationToken);

    /// <summary>
    /// The same with an isolation level: read committed, repeatable read or serializable. SQLite has only the last.
    /// </summary>
    public Task<DbTransaction> JoinAsync(
        string resource,
        DbConnection connection,
        IsolationLevel isolation,
        CancellationToken cancellationToken = default) =>
        Work.Alone("a join").JoinAsync(
            Check.NotNull(resource, nameof(resource)),
            Check.NotNull(connection, nameof(connection)),
            Check.Isolation(isolation),
            cancellationToken);

    /// <summary>
    /// Makes this transaction commit with a database transaction that a framework has begun. Call it once, before the
    /// first write. Afterwards let the framework commit, and call <see cref="CommitAsync"/> to learn the outcome. If it
    /// throws, let the framework roll back, and pass the exception to <see cref="RollbackAsync(Exception)"/>.
    /// </summary>
    /// <remarks>
    /// If you stop waiting for this call, as with <c>WaitAsync</c>, end the transaction as soon as the database has
    /// rolled back. A call that goes on and finds the rollback dead-letters the received messages.
    /// </remarks>
    /// <param name="resource">The name under which the database is registered, without two-phase commit.</param>
    /// <param name="execute">Runs a statement without parameters and results in the framework's transaction.</param>
    /// <param name="body">The work. It must save its changes, and no queue work can follow it.</param>
    /// <param name="cancellationToken">Ends the wait for a database that takes no more transactions for now.</param>
    public Task<T> WithinAsync<T>(
        string resource,
        Func<string, Task> execute,
        Func<Task<T>> body,
        CancellationToken cancellationToken = default) =>
        Work.Alone("a join").WithinAsync(
            Check.NotNull(resource, nameof(resource)),
            Check.NotNull(execute, nameof(execute)),
            Check.NotNull(body, nameof(body)),
            cancellationToken);

    /// <inheritdoc cref="WithinAsync{T}"/>
    public Task WithinAsync(
        string resource, Func<string, Task> execute, Func<Task> body, CancellationToken cancellationToken = default)
    {
        Check.NotNull(body, nameof(body));
        return WithinAsync(resource, execute, () => HandfastClient.WithResultAsync(body()), cancellationToken);
    }

    /// <summary>
    /// Adds a service that is registered as a participant. Returns the name of its branch, to be passed to it.
    /// </summary>
    public Task<string> EnlistAsync(string resource, CancellationToken cancellationToken = default) =>
        Work.Alone("a participant").EnlistAsync(Check.NotNull(resource, nameof(resource)), cancellationToken);

    /// <summary>
    /// Returns a token with which one other process can call <see cref="HandfastClient.JoinTransactionAsync"/>, once.
    /// The commit rolls back unless that process has finished. A process that has joined can export too.
    /// </summary>
    public Task<string> ExportAsync(CancellationToken cancellationToken = default) =>
        Work.Alone("an export").ExportAsync(cancellationToken);

    /// <summary>
    /// Sends a message with the commit, behind the transaction's other messages, which saves a round trip. If the
    /// server refuses the message, the commit rolls back.
    /// </summary>
    public Task SendWithCommitAsync(
        string queue, OutgoingMessage message, CancellationToken cancellationToken = default)
    {
        var sending = new Sending(QueueNames.Translate(queue), [message], null, Work);
        return sending.Traced(Work.SendWithCommitAsync(sending.Copies, cancellationToken));
    }

    /// <summary>
    /// Commits, and completes once that is durable. The transaction has also ended if the commit fails.
    /// </summary>
    /// <param name="cancellationToken">
    /// If it is cancelled already, the transaction rolls back, unless a framework decides. It is not watched later.
    /// </param>
    /// <exception cref="RolledBackException">Nothing has taken effect.</exception>
    /// <exception cref="OutcomeUnknownException">
    /// The response was lost and the outcome was not found within 15 seconds, or the framework has not committed yet.
    /// </exception>
    /// <exception cref="HeuristicException">A resource has ended otherwise than decided.</exception>
    /// <exception cref="InvalidOperationException">
    /// The call is in a <c>TransactionScope</c>. The transaction stays open.
    /// </exception>
    public Task CommitAsync(CancellationToken cancellationToken = default)
    {
        Work.Alone("a commit").CheckScope();
        return Work.CommitAsync(finishes: false, cancellationToken);
    }

    /// <summary>
    /// Ends the work of a transaction from <see cref="HandfastClient.JoinTransactionAsync"/>, and prepares its
    /// databases. The owner decides the outcome.
    /// </summary>
    /// <exception cref="RolledBackException">The whole transaction was rolled back.</exception>
    /// <exception cref="RequestException">
    /// The response was lost, so the owner may or may not be able to commit.
    /// </exception>
    public Task FinishAsync(CancellationToken cancellationToken = default) =>
        Work.CommitAsync(finishes: true, cancellationToken);

    /// <summary>Rolls back, and counts nothing against the received messages. A rollback cannot be cancelled.</summary>
    public Task RollbackAsync() => RollbackAsync(Blame.None, "");

    /// <summary>Rolls back with this blame. A dead letter shows the reason.</summary>
    public Task RollbackAsync(Blame blame, string reason) => blame is >= Blame.None and <= Blame.Unknown
        ? Work.Alone("a rollback").RollBackAsync(new Verdict(blame, Check.NotNull(reason, nameof(reason))))
        : throw new ArgumentOutOfRangeException(nameof(blame));

    /// <summary>
    /// Rolls back because of an exception, unless the transaction has ended. A value that a joined database has refused
    /// counts as <see cref="Blame.Message"/>, a cancellation as <see cref="Blame.None"/>, an outage only if other
    /// messages succeed meanwhile, and all else as <see cref="Blame.Unknown"/>. A <see cref="RejectException"/> or a
    /// <see cref="RetryAfterException"/> has its own effect, also as an inner exception.
    /// </summary>
    /// <exception cref="InvalidOperationException">A framework has committed, so the work is done.</exception>
    public Task RollbackAsync(Exception cause) =>
        Work.Alone("a rollback").AbandonAsync(Check.NotNull(cause, nameof(cause)));

    /// <summary>
    /// Rolls back, unless the transaction has ended. If its last call has failed, that exception counts as for
    /// <see cref="RollbackAsync(Exception)"/>. Otherwise the blame is <see cref="Blame.Unknown"/>.
    /// </summary>
    public void Dispose() => Blocking.Run(CloseAsync);

    private Task CloseAsync() => Work.Alone("a rollback").CloseAsync();
}
