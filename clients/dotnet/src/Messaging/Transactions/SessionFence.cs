using System.Data.Common;
using System.Diagnostics;
using System.Transactions;

namespace Handfast.Messaging;

/// <summary>
/// Takes a database's session from a program that goes on in a scope that has been rolled back. After their own
/// rollback, Npgsql and MySqlConnector would commit each further command of an open connection by itself (P152).
/// </summary>
/// <param name="copy">A closed connection with the program's settings, which this object owns.</param>
/// <param name="transaction">The scope's transaction.</param>
/// <param name="backend">The result of <see cref="FindBackend"/> in the session. Only PostgreSQL has one.</param>
/// <param name="isMysql">Whether the session has run <see cref="EndSessionWithTransaction"/>.</param>
internal sealed class SessionFence(DbConnection copy, Transaction transaction, string? backend, bool isMysql)
    : IDisposable
{
    /// <summary>
    /// Makes MariaDB and MySQL end the session after the driver's rollback. If it ended earlier, MySqlConnector would
    /// throw on the timer's thread, which ends the process.
    /// </summary>
    public const string EndSessionWithTransaction = "SET SESSION completion_type = 'RELEASE'";

    public const string KeepSession = "SET SESSION completion_type = DEFAULT";

    /// <summary>Returns a condition for this session in <c>pg_stat_activity</c>. Process ids are reused.</summary>
    public const string FindBackend =
        "SELECT pg_catalog.format('pid = %s AND (backend_start <= pg_catalog.to_timestamp(%s)) IS NOT FALSE', "
        + "pg_catalog.pg_backend_pid(), pg_catalog.ceil(pg_catalog.date_part('epoch', pg_catalog.now())))";

    /// <summary>The driver's rollback waits meanwhile, and so may the timeouts of other scopes.</summary>
    private const int PatienceMs = 5_000;

    private readonly TaskCompletionSource<bool> isFenced = new();
    private volatile bool isLate;

    /// <summary>Returns whether the program has lost the session. The driver must not have rolled back yet.</summary>
    /// <param name="mayBeIdle">False if the program is known to have a connection open.</param>
    public bool TryApply(bool mayBeIdle)
    {
        // Another thread can set its ambient transaction, and can be left waiting for a pool or a network.
        Background.Start("fence", () => isFenced.SetResult((mayBeIdle && TryTake()) || TryTerminate()));
        isLate = !isFenced.Task.Wait(PatienceMs);
        return !isLate && isFenced.Task.Result;
    }

    /// <summary>Returns a session that was taken to its pool. The driver must have rolled back.</summary>
    public void Dispose() => _ = isFenced.Task.ContinueWith(
        _ => copy.Dispose(), default, TaskContinuationOptions.ExecuteSynchronously, TaskScheduler.Default);

    /// <summary>Nothing can enlist any more, so a connection opens only if it gets the scope's idle session.</summary>
    private bool TryTake()
    {
        try
        {
            Transaction.Current = transaction;
            copy.Open();
            if (isMysql)
            {
                new Sql(copy).Value(KeepSession);
            }
            return true;
        }
        catch (Exception)
        {
            return false;
        }
        finally
        {
            Transaction.Current = null;
        }
    }

    private bool TryTerminate()
    {
        if (backend is null)
        {
            return false;
        }
        try
        {
            copy.Close();
            copy.Open();
            if (isLate)
            {
                // The session may be doing other work by now.
                return false;
            }
            new Sql(copy).Value(
                $"SELECT pg_catalog.pg_terminate_backend(pid) FROM pg_catalog.pg_stat_activity WHERE {backend}");
            return true;
        }
        catch (Exception error)
        {
            Trace.TraceError("Handfast could not end the session of a scope that has rolled back: {0}", error.Message);
            return false;
        }
    }
}
