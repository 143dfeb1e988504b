using System.Data;
using System.Data.Common;
using System.Text.RegularExpressions;
using System.Transactions;

namespace Handfast.Messaging;

/// <summary>
/// A database whose driver enlists in a scope, and commits there. The driver keeps the scope's session while its
/// connection is closed, and gives it to the next connection that is opened with the same settings.
/// </summary>
internal sealed class EnlistedDatabase(string resource, DbConnection connection, Transaction transaction) : IDisposable
{
    private const string Remedy = "open the connection inside the scope, and let its driver enlist";
    private const string TooLate = "was not enlisted, because the scope has timed out or was rolled back";

    /// <summary>The connections that the program has passed to <see cref="Ambient"/>.</summary>
    private volatile DbConnection[] given = [connection];

    /// <summary>A closed copy of the connection, which the program may dispose of before the prepare.</summary>
    private DbConnection? spare;
    private Enlisted? enlisted;
    private string? backend;
    private SessionFence? fence;

    /// <summary>Whether the opening statements have run, so that the program may go on to write.</summary>
    private volatile bool isOpened;

    public string Resource => resource;

    /// <summary>Whether a rollback can end a session that is in use.</summary>
    public bool CanEndSession => enlisted is { IsOdbc: false };

    /// <summary>Adds the reason and the remedy to PostgreSQL's refusal of Npgsql's two-phase commit.</summary>
    public Exception Explain(Exception cause)
    {
        if (DatabaseError.In(cause) is not { State: "0A000" } || !cause.Message.Contains("LISTEN"))
        {
            return cause;
        }
        var text = $"a second connection or another enlistment in the scope has made the driver prepare at {resource}, "
            + "and nothing would recover that after a crash; have one connection open at a time, and give an in-memory "
            + "enlistment EnlistmentOptions.EnlistDuringPrepareRequired";
        // The scope's own exception has only the database's text.
        Warning.Once(text);
        return new InvalidOperationException(text, cause);
    }

    /// <summary>Inserts the marker row in the driver's transaction.</summary>
    public async Task OpenAsync(Enlisted opened)
    {
        enlisted = opened;
        if (enlisted.IsOdbc && enlisted.NeedsClosing)
        {
            throw CannotClose();
        }
        if (connection.GetType().FullName == "MySqlConnector.MySqlConnection"
            && !Regex.IsMatch(connection.ConnectionString, @"(?i)Use *XA *Transactions *= *(false|no)"))
        {
            throw Refuse("would prepare XA branches that nobody recovers; add UseXaTransactions=false to its settings");
        }
        using (new TransactionScope(TransactionScopeOption.Suppress))
        {
            spare = (connection as ICloneable)?.Clone() as DbConnection;
            spare?.Close();
        }
        var (sql, isClosed) = (new Sql(connection, enlisted.Database), connection.State == ConnectionState.Closed);
        if (isClosed)
        {
            connection.Open();
        }
        try
        {
            await RunAsync(sql, enlisted).ConfigureAwait(false);
        }
        catch (DbException error) when (transaction.TransactionInformation.Status == TransactionStatus.Aborted)
        {
            throw Refuse(TooLate, error);
        }
        catch (DbException error)
        {
            if ((await enlisted.ClassifyAsync(error, Step.Open).ConfigureAwait(false)).IsRetryable)
            {
                throw;
            }
            throw Refuse($"is not in the scope's transaction at that database ({error.Message}); {Remedy}", error);
        }
        finally
        {
            if (isClosed)
            {
                connection.Close();
            }
        }
        isOpened = true;
        // An earlier rollback has left the session to the program.
        if (transaction.TransactionInformation.Status == TransactionStatus.Aborted)
        {
            throw Refuse(TooLate);
        }
    }

    public void Add(DbConnection other) => given = [.. given.Union([other])];

    /// <summary>
    /// Writes a send row if a given connection is open and free. The copy cannot: while the program has an unknown
    /// connection open, the copy would get a second session, and that fails the scope.
    /// </summary>
    public async Task<bool> WriteRowAsync(List<string> statements)
    {
        try
        {
            return Array.Find(given, IsOpen) is { } open
                && await RunUnlessBusyAsync(open, statements).ConfigureAwait(false);
        }
        catch (DbException) when (transaction.TransactionInformation.Status == TransactionStatus.Aborted)
        {
            // As a cause, the refusal would count as a hidden rollback.
            throw new TransactionAbortedException("the scope has timed out or was rolled back during a send");
        }
    }

    /// <summary>Precedes the driver's rollback. Returns false if the program can still write after that.</summary>
    public bool TryFence()
    {
        // SqlClient refuses commands by itself until the scope is disposed of.
        if (!isOpened || connection.GetType().Namespace is "System.Data.SqlClient" or "Microsoft.Data.SqlClient")
        {
            return true;
        }
        if (enlisted!.IsSqlite && new Sql(connection).IsOpen)
        {
            return TryClose();
        }
        if (Interlocked.Exchange(ref spare, null) is not { } copy)
        {
            return enlisted.IsMysql;
        }
        var applied = new SessionFence(copy, transaction, backend, enlisted.IsMysql);
        var isFenced = applied.TryApply(mayBeIdle: !new Sql(connection).IsOpen);
        fence = applied;
        return isFenced || enlisted.IsMysql;
    }

    /// <summary>Runs a closing statement if the session is free. Otherwise a guard refuses the commit.</summary>
    /// <remarks>SQLite's only repeats the check of the marker row, which the server makes after the commit.</remarks>
    public Task CloseAsync(string statement) =>
        enlisted!.IsOdbc ? throw CannotClose() : enlisted.IsSqlite ? Task.CompletedTask : ProbeAsync(statement);

    /// <summary>Follows the prepare, and keeps the commit from ending the session.</summary>
    public Task KeepSessionAsync() => enlisted!.IsMysql ? ProbeAsync(SessionFence.KeepSession) : Task.CompletedTask;

    /// <summary>Runs a statement in the scope's session, during the prepare.</summary>
    /// <remarks>It throws only if the scope or its session has failed. A busy session may have stored rows.</remarks>
    public async Task ProbeAsync(string statement)
    {
        // The scope was active when its work ended, so its rollback explains a missing marker row.
        if (transaction.TransactionInformation.Status == TransactionStatus.Aborted)
        {
            throw new TransactionAbortedException("the scope has timed out or was rolled back during the prepare");
        }
        var copy = spare;
        // A driver may refuse the commands of an enlisted connection outside of its scope.
        using var scope = new TransactionScope(transaction);
        try
        {
            if ((new Sql(connection).IsOpen ? connection : TryOpen(copy)) is { } open)
            {
                await RunUnlessBusyAsync(open, [statement]).ConfigureAwait(false);
            }
        }
        finally
        {
            copy?.Close();
            scope.Complete();
        }
    }

    public void Dispose()
    {
        Interlocked.Exchange(ref spare, null)?.Dispose();
        Interlocked.Exchange(ref fence, null)?.Dispose();
    }

    private static bool IsOpen(DbConnection candidate)
    {
        try
        {
            return new Sql(candidate).IsOpen;
        }
        catch (ObjectDisposedException)
        {
            // System.Data.SQLite has no state after its disposal.
            return false;
        }
    }

    private static async Task<bool> RunUnlessBusyAsync(DbConnection open, List<string> statements)
    {
        var sql = new Sql(open);
        try
        {
            await sql.RunAsync(statements).ConfigureAwait(false);
            return true;
        }
        catch (Exception error) when (sql.IsOpen && DatabaseError.IsOutOfTurn(error))
        {
            // The program has left a reader open. A driver may throw the same type for a connection that it has lost.
            return false;
        }
    }

    /// <summary>SQLite has no session to end, and no other connection can have written beside this one.</summary>
    private bool TryClose()
    {
        try
        {
            connection.Close();
            return true;
        }
        catch (Exception)
        {
            return false;
        }
    }

    /// <summary>Returns null if the failure tells nothing about the scope's session.</summary>
    /// <remarks>
    /// The drivers of the built-in kinds hand out an idle session untested. Others, such as SqlClient, test it and
    /// throw its error. They refuse a second session with an exception that is not the database's.
    /// </remarks>
    private DbConnection? TryOpen(DbConnection? copy)
    {
        try
        {
            copy?.Open();
            return copy;
        }
        catch (Exception error) when (!enlisted!.IsOdbc || error is not DbException)
        {
            return null;
        }
    }

    private async Task RunAsync(Sql sql, Enlisted opened)
    {
        // Only at SQLite would the opening statements succeed outside of a transaction.
        if (opened.IsSqlite
            && await Tasks.FailureOfAsync(() => sql.RequireIdleAsync(null)).ConfigureAwait(false) is null)
        {
            throw Refuse($"is not in the scope's transaction; {Remedy}, or use Ambient.Join if the driver cannot");
        }
        await opened.ApplySettingsAsync(sql.ExecuteAsync).ConfigureAwait(false);
        // MySQL's drivers that can enlist all take several statements at once.
        await sql.RunAsync(opened.IsMysql
            ? [string.Join("; ", [.. opened.OpeningSql, SessionFence.EndSessionWithTransaction])]
            : opened.OpeningSql).ConfigureAwait(false);
        if (opened.IsPostgres)
        {
            // LISTEN makes it refuse PREPARE TRANSACTION, with which Npgsql would commit two sessions unrecoverably.
            backend = sql.Value($"{SessionFence.FindBackend}; LISTEN handfast; UNLISTEN handfast");
        }
    }

    private JoinException CannotClose() => new(
        $"{resource} needs statements after the prepare, when a TransactionScope may have no free connection; begin "
        + "the database's transaction yourself, and call WithinAsync");

    private JoinException Refuse(string why, Exception? cause = null) =>
        new($"the connection given for {resource} {why}", cause: cause);
}
