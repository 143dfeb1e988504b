namespace Handfast;

/// <summary>
/// A client for one server or cluster. Create one for the process and share it. It reconnects by itself, and keeps a
/// connection for each call or transaction that runs at the same time, each with a reading thread, and up to 100 idle
/// ones.
/// </summary>
/// <remarks>
/// A cancellation token ends only a wait: for a connection, a message, capacity or a lease. A request that is under way
/// completes, so that its result is known. Each queue name may also be a path name or a format name of MSMQ.
/// The client takes no part in a <c>TransactionScope</c>. Its sends, receives and transactions throw
/// <see cref="InvalidOperationException"/> in one, unless it suppresses the transaction.
/// </remarks>
public sealed partial class HandfastClient : MessageSender, IDisposable
{
    private const string DefaultUrl = "http://127.0.0.1:1801";

    private readonly Route route;
    private readonly RegisteredKeys registeredKeys = new();

    /// <summary>Creates a client that connects on first use.</summary>
    /// <param name="url">
    /// By default <c>HANDFAST_SERVER</c>, or else 127.0.0.1:1801. It may list a cluster and a fingerprint:
    /// <c>https://a:1801,b:1801#sha256:...</c>.
    /// </param>
    /// <param name="key">
    /// The API key. By default it is <c>HANDFAST_KEY</c>, or is read from the file <c>HANDFAST_KEY_FILE</c> for each
    /// connection.
    /// </param>
    public HandfastClient(string? url = null, string? key = null) => route = new(new(
        url?.Trim() ?? Secrets.Variable("HANDFAST_SERVER") ?? DefaultUrl,
        key?.Trim()
            ?? (Secrets.Variable("HANDFAST_KEY_FILE") is null ? Secrets.Variable("HANDFAST_KEY") ?? "" : null)));

    internal Server Server => route.Server;

    /// <summary>
    /// Creates a client as the constructor does, and connects, so that a wrong address or key fails here.
    /// </summary>
    public static async Task<HandfastClient> ConnectAsync(
        string? url = null, string? key = null, CancellationToken cancellationToken = default)
    {
        var client = new HandfastClient(url, key);
        await client.GetManagerIdAsync(cancellationToken).ConfigureAwait(false);
        return client;
    }

    /// <summary>Returns the ID of the queue manager, which all members of a cluster share.</summary>
    public Task<Guid> GetManagerIdAsync(CancellationToken cancellationToken = default) =>
        Server.WithAsync(session => Task.FromResult(new Guid(Bytes.Hex(session.ManagerId))), cancellationToken);

    /// <summary>Creates a transaction. It begins at the server with its first send, join or received message.</summary>
    /// <param name="timeout">
    /// The server rolls back after this time, by default 60 seconds. A first wait does not count.
    /// </param>
    public HandfastTransaction Begin(TimeSpan? timeout = null) => new(new(Server.OutsideOfScope(), timeout));

    /// <summary>The same as <see cref="Begin"/>, but it also takes the transaction's connection now.</summary>
    public async Task<HandfastTransaction> BeginAsync(
        TimeSpan? timeout = null, CancellationToken cancellationToken = default)
    {
        var work = new Work(Server.OutsideOfScope(), timeout);
        await work.EnterAsync(cancellationToken).ConfigureAwait(false);
        return new(work);
    }

    /// <summary>
    /// Runs <paramref name="work"/> in a transaction, once. Returning commits. An exception rolls back as
    /// <see cref="HandfastTransaction.RollbackAsync(Exception)"/> does, and is thrown again.
    /// </summary>
    public async Task<T> RunAsync<T>(
        Func<HandfastTransaction, Task<T>> work,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default)
    {
        Check.NotNull(work, nameof(work));
        cancellationToken.ThrowIfCancellationRequested();
        var transaction = Begin(timeout);
        return await TraceSpan.EndWith(TraceSpan.Process(transaction.Work), WorkAndEndAsync()).ConfigureAwait(false);

        async Task<T> WorkAndEndAsync()
        {
            T result;
            try
            {
                result = await work(transaction).ConfigureAwait(false);
                transaction.Work.CheckScope();
            }
            catch (Exception error)
            {
                await transaction.RollbackAsync(error).ConfigureAwait(false);
                throw;
            }
            await transaction.Work.CommitAsync(finishes: false, cancellationToken).ConfigureAwait(false);
            return result;
        }
    }

    /// <inheritdoc cref="RunAsync{T}"/>
    public Task RunAsync(
        Func<HandfastTransaction, Task> work, TimeSpan? timeout = null, CancellationToken cancellationToken = default)
    {
        Check.NotNull(work, nameof(work));
        return RunAsync(transaction => WithResultAsync(work(transaction)), timeout, cancellationToken);
    }

    /// <summary>
    /// Runs <paramref name="body"/> in a new transaction, which commits if and when a framework commits the database
    /// transaction that it has open. No further call is needed. If this throws, let the framework roll back.
    /// </summary>
    /// <exception cref="InvalidOperationException">
    /// The caller's transaction has received a message, and has not joined this database.
    /// </exception>
    /// <param name="resource">The name under which the database is registered, without two-phase commit.</param>
    /// <param name="execute">Runs a statement without parameters and results in the framework's transaction.</param>
    /// <param name="body">The work. It must not commit the transaction that it gets.</param>
    /// <param name="timeout">The time that the body has, by default 60 seconds.</param>
    /// <param name="cancellationToken">Ends the wait for a connection, or for a database that is busy.</param>
    public Task<T> WithinAsync<T>(
        string resource,
        Func<string, Task> execute,
        Func<HandfastTransaction, Task<T>> body,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default)
    {
        Check.NotNull(body, nameof(body));
        // The database's transaction decides, and that may belong to a scope.
        var transaction = new HandfastTransaction(new(Server, timeout));
        return transaction.Work.OnlyWithinAsync(
            Check.NotNull(resource, nameof(resource)),
            Check.NotNull(execute, nameof(execute)),
            () => body(transaction),
            cancellationToken);
    }

    /// <inheritdoc cref="WithinAsync{T}"/>
    public Task WithinAsync(
        string resource,
        Func<string, Task> execute,
        Func<HandfastTransaction, Task> body,
        TimeSpan? timeout = null,
        CancellationToken cancellationToken = default)
    {
        Check.NotNull(body, nameof(body));
        return WithinAsync(
            resource, execute, transaction => WithResultAsync(body(transaction)), timeout, cancellationToken);
    }

    /// <summary>
    /// Joins the transaction of another process with a token from <see cref="HandfastTransaction.ExportAsync"/>. End
    /// the work with <see cref="HandfastTransaction.FinishAsync"/>.
    /// </summary>
    public async Task<HandfastTransaction> JoinTransactionAsync(
        string token, CancellationToken cancellationToken = default)
    {
        var work = new Work(Server.OutsideOfScope(), null);
        await work.JoinTransactionAsync(Check.NotNull(token, nameof(token)).Trim(), cancellationToken)
            .ConfigureAwait(false);
        return new(work);
    }

    /// <summary>Returns the outcome of a transaction, and waits up to five seconds if it is still undecided.</summary>
    public Task<Outcome> GetOutcomeAsync(string transactionId, CancellationToken cancellationToken = default) =>
        Outcome.AskAsync(
            Server, Check.NotNull(transactionId, nameof(transactionId)), Outcome.WaitMs, cancellationToken);

    /// <summary>Sends up to 1,000 messages in a transaction of their own, and returns once that is durable.</summary>
    public override Task<SendResult> SendManyAsync(
        string queue,
        IEnumerable<OutgoingMessage> messages,
        SendOptions? options = null,
        CancellationToken cancellationToken = default)
    {
        var to = Server.OutsideOfScope();
        var sending = new Sending(QueueNames.Translate(queue), messages, options);
        return sending.Traced(sending.SendAloneAsync(to, cancellationToken));
    }

    /// <summary>Sends a message, and returns its ID once it is in its queue, which may be on another server.</summary>
    /// <exception cref="UndeliveredException">It has failed, or is still on its way after the wait.</exception>
    public Task<string> SendAndAwaitReachedAsync(
        string queue, OutgoingMessage message, TimeSpan wait, CancellationToken cancellationToken = default)
    {
        var (name, copy) = (QueueNames.One(queue), Check.NotNull(message, nameof(message)).Copy());
        return Server.OutsideOfScope().WithAsync(
            session => Requests.SendAndAwaitAsync(session, name, copy, Clock.WaitMs(wait), cancellationToken),
            cancellationToken);
    }

    /// <summary>
    /// Sends a request, and returns its reply. Returns null if none arrives in time. The request is then dropped unless
    /// somebody has received it.
    /// </summary>
    /// <exception cref="UndeliveredException">
    /// The request has failed, for example because its receiver has rejected it.
    /// </exception>
    public Task<ReceivedMessage?> RequestAsync(
        string queue, OutgoingMessage message, TimeSpan wait, CancellationToken cancellationToken = default)
    {
        var (name, request, waitMs) = (QueueNames.One(queue), AsRequest(message), Clock.WaitMs(wait));
        return waitMs == 0
            ? throw new ArgumentException("a request without a reply queue of its own needs a wait above zero")
            : Server.OutsideOfScope().WithAsync(
                session => Requests.RequestAsync(session, name, request, waitMs, cancellationToken), cancellationToken);
    }

    /// <summary>
    /// The same with the durable queue <paramref name="replyTo"/>, which is ordered by correlation ID. The request
    /// outlives the wait. Under the ID <paramref name="once"/>, the call can be repeated without sending it again.
    /// </summary>
    public Task<ReceivedMessage?> RequestAsync(
        string queue,
        OutgoingMessage message,
        TimeSpan wait,
        string replyTo,
        string? once = null,
        CancellationToken cancellationToken = default)
    {
        var (name, request, replies) = (QueueNames.One(queue), AsRequest(message), QueueNames.One(replyTo));
        return Server.OutsideOfScope().WithAsync(
            session =>
                Requests.RequestAsync(session, name, request, Clock.WaitMs(wait), replies, once, cancellationToken),
            cancellationToken);
    }

    /// <summary>
    /// Receives and consumes a message in a transaction of its own. Returns null if none arrives in time.
    /// </summary>
    public Task<ReceivedMessage?> ReceiveAsync(
        string queue, TimeSpan wait = default, CancellationToken cancellationToken = default) =>
        ReceiveAsync(queue, wait, null, cancellationToken);

    /// <summary>
    /// The same for the messages of one order key, or of one correlation ID if the queue is ordered by that.
    /// </summary>
    public Task<ReceivedMessage?> ReceiveAsync(
        string queue, TimeSpan wait, byte[]? key, CancellationToken cancellationToken = default) =>
        new Work(Server.OutsideOfScope(), null).ConsumeAsync(
            QueueNames.One(queue), Clock.WaitMs(wait), key is null ? null : Check.Key(key), null, cancellationToken);

    /// <summary>
    /// Receives and consumes the first message that matches a JMS selector, in a transaction of its own. See
    /// <see cref="QueueOperations.ReceiveMatchingAsync"/>.
    /// </summary>
    public Task<ReceivedMessage?> ReceiveMatchingAsync(
        string queue, string selector, TimeSpan wait = default, CancellationToken cancellationToken = default) =>
        new Work(Server.OutsideOfScope(), null).ConsumeAsync(
            QueueNames.One(queue), Clock.WaitMs(wait), null, Check.Selector(selector), cancellationToken);

    /// <summary>
    /// Returns messages in the order of their delivery, without locking them. An empty list is the end of the queue.
    /// </summary>
    public Task<IReadOnlyList<ReceivedMessage>> PeekAsync(
        string queue, PeekOptions? options = null, CancellationToken cancellationToken = default)
    {
        var name = QueueNames.One(queue);
        return Server.WithAsync(
            session => (options ?? new()).PeekAsync(session, name, cancellationToken), cancellationToken);
    }

    /// <summary>
    /// Cancels a scheduled message in a transaction of its own. The server refuses one that is already due.
    /// </summary>
    public Task CancelScheduledAsync(string queue, string messageId, CancellationToken cancellationToken = default) =>
        RunAsync(
            transaction => transaction.CancelScheduledAsync(queue, messageId, cancellationToken),
            null,
            cancellationToken);

    /// <summary>
    /// Like <see cref="ReceivedMessage.Verify"/>, with the signing keys that are registered for the server's users.
    /// </summary>
    public Task<Signer> VerifyAsync(
        ReceivedMessage message, string? signedFor = null, CancellationToken cancellationToken = default) =>
        registeredKeys.VerifyAsync(Server, Check.NotNull(message, nameof(message)), signedFor, cancellationToken);

    /// <summary>Returns the queue's key for <see cref="OutgoingMessage.EncryptTo"/>.</summary>
    /// <exception cref="BadEncryptionException">The queue has none.</exception>
    public Task<PublicKey> GetRecipientAsync(string queue, CancellationToken cancellationToken = default) =>
        RegisteredKeys.RecipientAsync(Server, QueueNames.One(queue), cancellationToken);

    /// <summary>Opens an idempotent producer, which resumes where the last one of this name has stopped.</summary>
    public Task<Producer> OpenProducerAsync(string name, CancellationToken cancellationToken = default) =>
        Producer.OpenAsync(Server, Check.NotNull(name, nameof(name)), takesOver: false, cancellationToken);

    /// <summary>
    /// Opens a producer that starts again at 0. Its first send fences every other producer of this name.
    /// </summary>
    public Task<Producer> TakeOverProducerAsync(string name, CancellationToken cancellationToken = default) =>
        Producer.OpenAsync(Server, Check.NotNull(name, nameof(name)), takesOver: true, cancellationToken);

    /// <summary>
    /// Becomes the only reader of a queue. The server refuses if another exclusive reader outlasts the wait.
    /// </summary>
    public Task<ExclusiveReader> OpenExclusiveAsync(
        string queue, TimeSpan wait = default, CancellationToken cancellationToken = default) =>
        ExclusiveReader.OpenAsync(Server, QueueNames.One(queue), Clock.WaitMs(wait), cancellationToken);

    /// <summary>
    /// Closes the idle connections, and ends the temporary queues, exclusive readers, and waiting receives and peeks.
    /// Other connections close when their work ends.
    /// </summary>
    public void Dispose() => route.Close();

    /// <summary>Lets a function without a result take the path of one with a result.</summary>
    internal static async Task<bool> WithResultAsync(Task task)
    {
        await task.ConfigureAwait(false);
        return true;
    }

    private static OutgoingMessage AsRequest(OutgoingMessage message) =>
        Check.NotNull(message, nameof(message))
            is { CorrelationId.Length: 0, ResponseQueue: null, Acknowledge: Acknowledge.None }
            ? message.Copy()
            : throw new ArgumentException(
                "a request sets its own correlation ID, response queue and acknowledgments; leave them out");
}
