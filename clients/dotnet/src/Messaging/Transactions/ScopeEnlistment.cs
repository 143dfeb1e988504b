using System.Collections.Concurrent;
using System.Data.Common;
using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using System.Transactions;

namespace Handfast.Messaging;

/// <summary>Handfast's part in a <see cref="TransactionScope"/>.</summary>
/// <remarks>
/// It enlists as volatile, for a <see cref="Prepare"/> that precedes those of the drivers. Dependent transactions may
/// still work then, so it enlists for a second wave, which follows them. With an <see cref="EnlistedDatabase"/>, it
/// hands the decision to that database there. Otherwise it enlists a third time. .NET then calls
/// <see cref="SinglePhaseCommit"/> if it is alone, and <see cref="Prepare"/> if anything else has enlisted. No
/// coordinator would recover that other resource after a crash, so such a scope is rolled back.
/// </remarks>
[SuppressMessage("Design", "CA1001", Justification = "The end of the transaction disposes of the database.")]
internal sealed class ScopeEnlistment : ISinglePhaseNotification
{
    private static readonly TimeSpan CompletedWithin = TimeSpan.FromSeconds(1);
    private static readonly ConcurrentDictionary<string, ScopeEnlistment> Open = new();

    /// <summary>Mono ignores <see cref="EnlistmentOptions.EnlistDuringPrepareRequired"/>.</summary>
    private static readonly bool HasEarlyPrepare = Type.GetType("Mono.Runtime") is null;

    /// <summary>The connections that a rollback has closed, and that their next join opens again.</summary>
    private static readonly ConditionalWeakTable<DbConnection, object> Closed = new();

    /// <summary>The scope that this thread has used last. A timer's thread may still be rolling it back.</summary>
    [ThreadStatic]
    private static ScopeEnlistment? last;

    private readonly object gate = new();
    private readonly object ending = new();
    private readonly ConcurrentBag<DbConnection> connections = [];
    private readonly Dictionary<(string Resource, DbConnection Connection), DbTransaction> joined = [];
    private readonly Transaction transaction;
    private readonly string id;
    private bool isEnlisted;
    private EnlistedDatabase? database;

    /// <summary>The calls of <see cref="Prepare"/> that are still to come before those of the drivers.</summary>
    private int earlyWaves = HasEarlyPrepare ? 2 : 0;

    /// <summary>Whether this enlistment has been told the outcome.</summary>
    private volatile bool isNotified;

    /// <summary>Whether the program has rolled back inside the scope. Another thread may finish that.</summary>
    private volatile bool isAbortedInside;

    /// <summary>Whether <see cref="ScopeDisposals"/> reports the end of the outermost scope.</summary>
    private volatile bool isWatched;

    private bool isDisposed;

    /// <summary>Set if the scope has timed out, and its program can still write to the enlisted database.</summary>
    private Verdict? rejection;

    /// <summary>What is left of a rollback until that end.</summary>
    private Action? deferred;

    private ScopeEnlistment(Transaction transaction, string id) =>
        (this.transaction, this.id, Work) = (transaction, id, new(HandfastSettings.Own, Settle));

    public SharedTransaction Work { get; }

    /// <summary>The scope's level in SQL. A repeatable read of PostgreSQL and InnoDB reads a snapshot.</summary>
    private string? Isolation => transaction.IsolationLevel switch
    {
        IsolationLevel.Serializable => "SERIALIZABLE",
        IsolationLevel.RepeatableRead or IsolationLevel.Snapshot => "REPEATABLE READ",
        IsolationLevel.ReadCommitted => "READ COMMITTED",
        IsolationLevel.ReadUncommitted or IsolationLevel.Chaos => "READ UNCOMMITTED",
        _ => null,
    };

    /// <summary>Returns null outside of a scope.</summary>
    public static ScopeEnlistment? Current()
    {
        if (Transaction.Current is not { } current)
        {
            return null;
        }
        HandlerEnlistment.Current?.CheckScope();
        // A scope disposes of its own object, and an inner scope does so before the transaction ends.
        var scope = Open.GetOrAdd(current.TransactionInformation.LocalIdentifier, id => new(current.Clone(), id));
        scope.EnlistOnce();
        if (last != scope)
        {
            // This scope may join the connections of the one before.
            last?.RollBackIfAborted();
            last = scope;
        }
        return scope;
    }

    /// <summary>The same without enlisting.</summary>
    public static ScopeEnlistment? Find() =>
        Transaction.Current?.TransactionInformation.LocalIdentifier is { } id && Open.TryGetValue(id, out var scope)
            ? scope
            : null;

    public DbTransaction Join(string resource, DbConnection connection)
    {
        lock (gate)
        {
            // Each layer of a program may ask, as each could open a connection of the scope.
            if (!Work.HasEnded && joined.TryGetValue((resource, connection), out var known))
            {
                return known;
            }
            if (Closed.Remove(connection) && connection.State == System.Data.ConnectionState.Closed)
            {
                using var suppressed = new TransactionScope(TransactionScopeOption.Suppress);
                connection.Open();
            }
            // A program that makes its own transaction the current one may have no scope.
            isWatched |= !Work.HasEnded && Transaction.Current is not (CommittableTransaction or DependentTransaction)
                && ScopeDisposals.Watch(id, OnDisposal);
            connections.Add(connection);
            return joined[(resource, connection)] = Work.Run(
                own => own.Work.JoinAsync(resource, connection, Isolation, CancellationToken.None));
        }
    }

    public void Enlist(string resource, DbConnection connection)
    {
        if (!HasEarlyPrepare)
        {
            throw Errors.Unsupported("Mono cannot prepare Handfast before the driver commits; use Ambient.Join");
        }
        lock (gate)
        {
            if (!Work.HasEnded && resource.Equals(database?.Resource, StringComparison.OrdinalIgnoreCase))
            {
                database!.Add(connection);
                return;
            }
            var enlisting = new EnlistedDatabase(resource, connection, transaction);
            if (database is null)
            {
                database = enlisting;
                ScopeDisposals.Listen();
                // A driver may commit or roll back after this enlistment has been notified.
                Transaction.Current!.TransactionCompleted += (_, _) => OnCompletion();
            }
            try
            {
                Work.Run(own => own.Work.OpenAsync(resource, enlisting.OpenAsync, enlisting.WriteRowAsync, default));
            }
            catch (MessageQueueException error) when (ExplainRefusedEnlist(resource, error) is { } text)
            {
                throw new MessageQueueException(error.MessageQueueErrorCode, text, error.InnerException);
            }
        }
    }

    public void JoinTransaction(string token, string machineName)
    {
        try
        {
            var machine = Machines.Named(machineName) ?? throw new MessageQueueException(
                MessageQueueErrorCode.MachineNotFound, $"add {machineName} to HandfastSettings.Machines");
            Work.Join(Check.NotNull(token, nameof(token)), machine);
        }
        catch (Exception error)
        {
            // A program that catches the error would otherwise commit its part by itself.
            transaction.Rollback(error);
            throw;
        }
    }

    public void SinglePhaseCommit(SinglePhaseEnlistment singlePhaseEnlistment)
    {
        Forget();
        try
        {
            Work.Commit();
        }
        catch (Exception error)
        {
            if (error.InnerException is OutcomeUnknownException or HeuristicException
                or RequestException { MayHaveHappened: true })
            {
                singlePhaseEnlistment.InDoubt(error);
            }
            else
            {
                singlePhaseEnlistment.Aborted(error);
            }
            return;
        }
        singlePhaseEnlistment.Committed();
    }

    public void Prepare(PreparingEnlistment preparingEnlistment)
    {
        try
        {
            var wavesLeft = --earlyWaves;
            if (transaction.TransactionInformation.DistributedIdentifier != Guid.Empty)
            {
                throw new MessageQueueException(
                    MessageQueueErrorCode.TransactionEnlist,
                    "the scope has been escalated to MSDTC, with which Handfast does not commit; have one connection "
                    + "open at a time, and give all the same connection string");
            }
            if (wavesLeft > 0)
            {
                transaction.EnlistVolatile(this, EnlistmentOptions.EnlistDuringPrepareRequired);
            }
            else if (database is not null)
            {
                Work.Run(own => own.Work.PrepareAsync(database.CloseAsync, database.ProbeAsync));
                Blocking.Run(database.KeepSessionAsync);
            }
            else if (wavesLeft == 0)
            {
                transaction.EnlistVolatile(this, EnlistmentOptions.None);
            }
            else
            {
                throw new MessageQueueException(
                    MessageQueueErrorCode.TransactionEnlist,
                    "another resource has enlisted in the scope, and cannot commit atomically with Handfast; pass a "
                    + "database's connection to Ambient.Enlist before its first write, or open it before the scope and "
                    + "pass it to Ambient.Join, or use it in a suppressed scope");
            }
        }
        catch (Exception error)
        {
            if (database is null)
            {
                Forget();
                Work.Rollback();
            }
            ExpectCompletion();
            preparingEnlistment.ForceRollback(error);
            return;
        }
        preparingEnlistment.Prepared();
    }

    public void Rollback(Enlistment enlistment)
    {
        isAbortedInside = ScopeDisposals.IsInside(id);
        if (database is null)
        {
            RollBack();
        }
        else if (earlyWaves > 0 && !isNotified)
        {
            Fence(database);
        }
        Decided(enlistment);
    }

    public void Commit(Enlistment enlistment) => Decided(enlistment);

    public void InDoubt(Enlistment enlistment) => Decided(enlistment);

    /// <summary>Returns null if the server's text has the right remedy.</summary>
    private string? ExplainRefusedEnlist(string resource, MessageQueueException error)
    {
        if (Work.IsDependent)
        {
            return error.IsRefusal(RefusalCode.Invalid)
                ? "Ambient.Enlist cannot follow Ambient.JoinTransaction; open the connection before the scope, and "
                    + $"pass it to Ambient.Join, for which {resource} must be a two-phase resource"
                : null;
        }
        var isUnknownAtOwnServer = error.IsRefusal(RefusalCode.NotFound) && Work.Coordinator().Remote is null;
        return isUnknownAtOwnServer && HandfastSettings.Machines.All.Any()
            ? $"{error.Message}; if it is registered at one of HandfastSettings.Machines, receive first, because a "
                + "transaction runs at the server of its first call"
            : null;
    }

    /// <summary>Keeps the rows of a program that goes on after the rollback from repeating (P152).</summary>
    /// <remarks>.NET notifies this enlistment before the driver's, and on the same thread.</remarks>
    private void Fence(EnlistedDatabase enlisted)
    {
        var cause = CauseOfRollback();
        var isTimeout = (cause is TimeoutException && !isAbortedInside) || ScopeDisposals.HasTimedOut(id);
        lock (ending)
        {
            if (isTimeout && !enlisted.TryFence())
            {
                rejection = new(Blame.Reject, "the TransactionScope has timed out, and its session at "
                    + $"{enlisted.Resource} could not be ended, so later rows may be stored; check them before you "
                    + "return this message, and give the scope more time or its receive a shorter wait");
            }
            else if (!isTimeout && enlisted.CanEndSession)
            {
                // A rejection would hit every message whose error passes through an inner scope.
                enlisted.TryFence();
            }
        }
    }

    private void Decided(Enlistment enlistment)
    {
        ExpectCompletion();
        enlistment.Done();
    }

    /// <summary>.NET reports no completion if a driver throws, as MySqlConnector does without a connection.</summary>
    private void ExpectCompletion()
    {
        isNotified = true;
        if (database is not null)
        {
            _ = Task.Delay(CompletedWithin).ContinueWith(_ => OnCompletion(), TaskScheduler.Default);
        }
    }

    /// <summary>Finishes another scope whose outcome is fixed, or waits for the thread that does so.</summary>
    private void Settle()
    {
        if (transaction.TransactionInformation.Status == TransactionStatus.Active || ScopeDisposals.IsInside(id))
        {
            return;
        }
        SpinWait.SpinUntil(() => isNotified || Work.HasEnded, CompletedWithin);
        if (database is null)
        {
            RollBackIfAborted();
        }
        else
        {
            FollowDatabase();
        }
    }

    private void OnCompletion()
    {
        database!.Dispose();
        FollowDatabase();
    }

    /// <summary>Waits until the messages have followed the enlisted database. The scope's outcome is fixed.</summary>
    private void FollowDatabase()
    {
        if (transaction.TransactionInformation.Status != TransactionStatus.Committed)
        {
            RollBack();
            return;
        }
        lock (ending)
        {
            try
            {
                if (Forget())
                {
                    Work.Commit();
                }
            }
            catch (MessageQueueException error)
            {
                Trace.TraceError("Handfast: {0}", error.Message);
            }
        }
    }

    /// <summary>
    /// The program may go on in a scope that has been rolled back. If a joined connection left its transaction then,
    /// each further command would commit by itself. So it leaves it with the outermost scope, or else is closed.
    /// </summary>
    private void RollBack()
    {
        var (cause, isInside) = (CauseOfRollback(), isAbortedInside || ScopeDisposals.IsInside(id));
        // The timer's thread has no scope.
        var isTimeout = cause is TimeoutException && !isInside;
        lock (ending)
        {
            if (!Open.TryRemove(id, out _))
            {
                return;
            }
            // The scope of a dependent transaction on another thread may have been disposed of first.
            var waits = isWatched && (isInside || !isDisposed);
            var closes = !waits && (isInside || isTimeout);
            var closing = closes ? connections.Where(each => new Sql(each).IsOpen).ToList() : [];
            closing.ForEach(connection => Closed.GetValue(connection, _ => new()));
            cause = isTimeout ? new TimeoutException("the TransactionScope has timed out") : cause;
            if (isTimeout && !connections.IsEmpty)
            {
                Work.Abort(rejection ?? new(Blame.Unknown, cause!.Message), closes);
            }
            else if (waits)
            {
                Work.Doom(cause ?? new TransactionAbortedException());
            }
            if (waits)
            {
                deferred = () => Finish(cause);
                return;
            }
            Finish(cause);
            closing.ForEach(connection => connection.Close());
        }
    }

    private void Finish(Exception? cause)
    {
        Forget();
        if (rejection is not null)
        {
            Work.Rollback(rejection.Blame, rejection.Reason);
        }
        else if (cause is null)
        {
            Work.Rollback();
        }
        else
        {
            Work.Rollback(database?.Explain(cause) ?? cause);
        }
    }

    /// <summary>Waits for a rollback that another thread has on its way, or takes it over.</summary>
    private void RollBackIfAborted()
    {
        if (transaction.TransactionInformation.Status == TransactionStatus.Aborted)
        {
            RollBack();
        }
    }

    /// <summary>The timer's thread must not touch the connections after this.</summary>
    private void OnDisposal()
    {
        RollBackIfAborted();
        lock (ending)
        {
            isDisposed = true;
            deferred?.Invoke();
        }
    }

    /// <summary>Returns true the first time.</summary>
    private bool Forget()
    {
        ScopeDisposals.Forget(id);
        return Open.TryRemove(id, out _);
    }

    private void EnlistOnce()
    {
        lock (gate)
        {
            try
            {
                if (!isEnlisted)
                {
                    transaction.EnlistVolatile(this, EnlistmentOptions.EnlistDuringPrepareRequired);
                    isEnlisted = true;
                }
            }
            catch (TransactionException error)
            {
                Open.TryRemove(id, out _);
                throw new MessageQueueException(
                    MessageQueueErrorCode.TransactionSequence, "the TransactionScope has been rolled back", error);
            }
        }
    }

    /// <summary>The timeout, or the argument of <see cref="Transaction.Rollback(Exception)"/>, if any.</summary>
    /// <remarks>A notification lacks it, but an aborted transaction gives it when it refuses a clone.</remarks>
    private Exception? CauseOfRollback()
    {
        try
        {
            transaction.DependentClone(DependentCloneOption.RollbackIfNotComplete).Dispose();
            return null;
        }
        catch (TransactionException error)
        {
            return error.InnerException;
        }
    }
}
