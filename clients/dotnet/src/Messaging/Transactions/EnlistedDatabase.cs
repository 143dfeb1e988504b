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

    /// <summary>A closed copy of the connection, which the program may dispose of before the prepare.</summary>
    private DbConnection? spare;

    public string Resource => resource;

    /// <summary>Inserts the marker row in the driver's transaction.</summary>
    public async Task OpenAsync(Enlisted enlisted)
    {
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
        var (sql, isClosed) = (new Sql(connection), connection.State == ConnectionState.Closed);
        if (isClosed)
        {
            connection.Open();
        }
        try
        {
            await RunAsync(sql, enlisted).ConfigureAwait(false);
        }
        catch (DbException error) when (!DatabaseError.Of(error).IsOutage)
        {
            throw Refuse($"is not in the scope's transaction at that database ({error.Message}); {Remedy}", error);
        }
        finally
        {
            if (isClosed)
            {
                connection.Close();
            }
        }
    }

    /// <summary>Runs a statement in the scope's session, during the prepare.</summary>
    /// <remarks>It throws only if the scope or its session has failed. A busy session may have stored rows.</remarks>
    public async Task ProbeAsync(string statement)
    {
        // The scope was active when its work ended, so its rollback explains a missing marker row.
        if (transaction.TransactionInformation.Status == TransactionStatus.Aborted)
        {
            throw new TransactionAbortedException("the scope has timed out or was rolled back during the prepare");
        }
        if (new Sql(connection).IsOpen)
        {
            await ExecuteUnlessBusyAsync(connection, statement).ConfigureAwait(false);
        }
        else if (spare is { } copy)
        {
            using var scope = new TransactionScope(transaction);
            try
            {
                if (TryOpen(copy))
                {
                    await ExecuteUnlessBusyAsync(copy, statement).ConfigureAwait(false);
                }
            }
            finally
            {
                copy.Close();
                scope.Complete();
            }
        }
    }

    public void Dispose() => Interlocked.Exchange(ref spare, null)?.Dispose();

    /// <summary>A driver hands out an idle session untested, so a failure tells nothing about that session.</summary>
    private static bool TryOpen(DbConnection spare)
    {
        try
        {
            spare.Open();
            return true;
        }
        catch (Exception)
        {
            return false;
        }
    }

    private static async Task ExecuteUnlessBusyAsync(DbConnection open, string statement)
    {
        try
        {
            await new Sql(open).ExecuteAsync(statement).ConfigureAwait(false);
        }
        catch (Exception error)
            when (error is InvalidOperationException || DatabaseError.In(error) is { IsOutOfTurn: true })
        {
            // The program has left a reader open.
        }
    }

    private async Task RunAsync(Sql sql, Enlisted enlisted)
    {
        // Only at SQLite would the opening statements succeed outside of a transaction.
        if (enlisted.Kind == "sqlite-marker" && await SqliteBranch.ReopenAsync(sql).ConfigureAwait(false))
        {
            await sql.ExecuteAsync("ROLLBACK").ConfigureAwait(false);
            throw Refuse($"is not in the scope's transaction; {Remedy}, or use Ambient.Join if the driver cannot");
        }
        foreach (var statement in enlisted.OpeningSql)
        {
            await sql.ExecuteAsync(statement).ConfigureAwait(false);
            // No connection may be free for the closing statements, so PostgreSQL's guard is removed at once.
            // LISTEN makes it refuse PREPARE TRANSACTION, with which Npgsql would commit two sessions unrecoverably.
            if (Regex.Match(statement, @"^DECLARE (\w+) CURSOR") is { Success: true } guard)
            {
                var name = guard.Groups[1];
                await sql.ExecuteAsync($"CLOSE {name}; LISTEN {name}; UNLISTEN {name}").ConfigureAwait(false);
            }
        }
    }

    private JoinException Refuse(string why, Exception? cause = null) =>
        new($"the connection given for {resource} {why}", cause: cause);
}
