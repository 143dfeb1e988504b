using System.Data;
using System.Data.Common;
using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using System.Text.RegularExpressions;

namespace Handfast;

/// <summary>A database that has joined a transaction. It runs the server's script on the connection.</summary>
/// <param name="enlisted">The resource and its script.</param>
/// <param name="connection">The program's connection.</param>
/// <param name="isOfWorker">
/// Whether a rollback also closes the connection, so that a task which outlives its handler can write nothing.
/// </param>
[SuppressMessage("Design", "CA1001", Justification = "The end of the transaction disposes of the timer and the hook.")]
internal sealed class DatabaseBranch(Enlisted enlisted, DbConnection connection, bool isOfWorker = false)
{
    /// <summary>The session ends so long after the timeout, which the server has counted by then.</summary>
    private const int CutOffMs = 1_000;

    private readonly Sql sql = new(connection, enlisted.Database);
    private readonly object timerGate = new();
    private Timer? timer;
    private CommitHook? hook;

    /// <summary>Handfast has committed, prepared or rolled back. The connection is the application's again.</summary>
    private bool isEnded;

    /// <summary>Whether the program or a failure has closed the connection first, or null.</summary>
    private bool? wasClosedByProgram;

    public Enlisted Enlisted => enlisted;

    public string Name => enlisted.Name;

    public DbTransaction Transaction => sql.Transaction!;

    /// <summary>Whether this database's commit is the decision of the whole transaction (P11).</summary>
    public bool IsLast => enlisted.Statements(Wire.Script.Commit).Count > 0;

    /// <summary>Whether the marker row precedes the work, so that the server sees any commit.</summary>
    public bool HasEarlyMarker => enlisted.Statements(Wire.Script.Mark).Count > 0;

    /// <summary>Whether the connection has failed, and was not closed by the application.</summary>
    public bool IsLost { get; private set; }

    /// <summary>Whether the application has closed the connection, or has returned it to its pool.</summary>
    public bool IsGivenAway =>
        !isEnded && !IsLost && (wasClosedByProgram ?? (connection.State == ConnectionState.Closed && !sql.IsBroken));

    private bool IsXa => enlisted.Script.Flag(Wire.Script.Xa);

    /// <summary>Checks that the connection leads to the registered database (P3), and begins the work there.</summary>
    /// <param name="level">An isolation level in SQL, or null to keep the driver's.</param>
    public async Task JoinAsync(string? level)
    {
        if (!sql.IsOpen)
        {
            throw new JoinException($"the connection given for {Name} is not open");
        }
        try
        {
            await BeginAsync(level).ConfigureAwait(false);
            var begin = IsXa ? enlisted.Statements(Wire.Script.Begin, level) : [];
            await sql.RunAsync(
                [.. begin, .. enlisted.Statements(Wire.Script.Open, level), .. enlisted.Statements(Wire.Script.Mark)])
                .ConfigureAwait(false);
        }
        catch (Exception error) when (error is not JoinException)
        {
            if (sql.Transaction is not null)
            {
                await RollBackAsync().ConfigureAwait(false);
            }
            var verdict = await enlisted.ClassifyAsync(error, Step.Open).ConfigureAwait(false);
            throw new JoinException(
                verdict.WithAdvice($"{Name} cannot be used: {error.Message}"), verdict.IsRetryable, error);
        }
        hook = enlisted.IsSqlite ? new(connection) : null;
        connection.StateChange += FollowState;
        timer = new(_ => CutOff(), null, Math.Min(enlisted.LeftMs + CutOffMs, int.MaxValue), Timeout.Infinite);
    }

    public Task ExecuteAsync(string statement) => sql.ExecuteAsync(statement);

    public Task RunAsync(List<string> statements) => sql.RunAsync(statements);

    /// <summary>Precedes the end. Afterwards the connection is either lost or left alone.</summary>
    public void StopTimer()
    {
        lock (timerGate)
        {
            timer?.Dispose();
            timer = null;
        }
    }

    /// <summary>Does all that comes before the decision. A two-phase database prepares.</summary>
    public async Task CloseAsync()
    {
        await sql.RunAsync(enlisted.Statements(Wire.Script.Close)).ConfigureAwait(false);
        if (!IsLast)
        {
            await LeaveAsync().ConfigureAwait(false);
        }
    }

    /// <summary>Commits after the statements of the coordinator's Go, which fail at a copy (P161).</summary>
    public async Task CommitAsync(List<string> probes)
    {
        hook?.Dispose();
        await sql.RunAsync([.. probes, .. enlisted.Statements(Wire.Script.Commit)]).ConfigureAwait(false);
        await LeaveAsync().ConfigureAwait(false);
    }

    /// <summary>Rolls back, or else closes the connection. Either makes a failed commit final (P21).</summary>
    public async Task RollBackAsync()
    {
        if (isEnded || !sql.IsOpen)
        {
            IsLost |= !isEnded && !IsGivenAway;
            isEnded = true;
            return;
        }
        try
        {
            await enlisted.UndoAsync(sql.ExecuteAsync).ConfigureAwait(false);
            // A driver of SQLite refuses all commands between a ROLLBACK and the disposal of its transaction.
            await (enlisted.IsSqlite ? sql.EndAsync() : Task.CompletedTask).ConfigureAwait(false);
            await sql.RunAsync(enlisted.Statements(Wire.Script.RollBack)).ConfigureAwait(false);
            await LeaveAsync().ConfigureAwait(false);
        }
        catch (Exception error)
        {
            IsLost = !sql.IsOpen || DatabaseError.In(error) is not null;
            Disconnect();
        }
        if (isOfWorker)
        {
            Disconnect();
        }
    }

    /// <summary>Closes the connection if the branch has not ended.</summary>
    public void Release()
    {
        StopTimer();
        hook?.Dispose();
        connection.StateChange -= FollowState;
        if (!isEnded)
        {
            Disconnect();
        }
    }

    /// <summary>Begins the driver's transaction, which the program's commands have to name.</summary>
    private async Task BeginAsync(string? level)
    {
        try
        {
            await sql.RequireIdleAsync(enlisted.Script.TextOrNull(Wire.Script.RequireIdle)).ConfigureAwait(false);
        }
        catch (Exception error) when (sql.IsOpen && DatabaseError.In(error) is not { IsDisconnect: true })
        {
            throw InTransaction(error);
        }
        await enlisted.ApplySettingsAsync(sql.ExecuteAsync).ConfigureAwait(false);
        try
        {
            await sql.BeginAsync().ConfigureAwait(false);
        }
        catch (InvalidOperationException error) when (sql.IsOpen && DatabaseError.In(error) is null)
        {
            throw InTransaction(error);
        }
        if (enlisted.IsMysql && (IsXa || level is not null))
        {
            // XA START and SET TRANSACTION refuse the transaction that the driver may have opened.
            await sql.ExecuteAsync("ROLLBACK").ConfigureAwait(false);
        }
    }

    private JoinException InTransaction(Exception cause) => JoinException.Misuse(
        $"the connection given for {Name} is inside a transaction; if a framework owns that, call WithinAsync "
        + "instead; if the connection was opened inside a TransactionScope, call Ambient.Enlist, or open it "
        + "earlier; otherwise commit or roll back first",
        cause);

    /// <summary>
    /// Ends the session, which frees its locks (P181). ADO.NET cannot cancel the program's command, and a driver delays
    /// or refuses this one meanwhile, so it is repeated until the connection is closed.
    /// </summary>
    private void CutOff()
    {
        lock (timerGate)
        {
            var abort = enlisted.Statements(Wire.Script.Abort);
            if (timer is null || abort.Count == 0 || wasClosedByProgram is not null || !sql.IsOpen)
            {
                return;
            }
            IsLost = true;
            try
            {
                Blocking.Run(() => sql.RunAsync(abort));
            }
            catch (Exception error)
            {
                Trace.TraceWarning($"A transaction has timed out, so its session at {Name} ends: {error.Message}");
            }
            timer.Change(CutOffMs, Timeout.Infinite);
        }
    }

    /// <summary>ODBC and MySqlConnector close a lost connection, and only the calling method tells that.</summary>
    private void FollowState(object sender, StateChangeEventArgs change)
    {
        if (change.CurrentState is ConnectionState.Closed or ConnectionState.Broken)
        {
            wasClosedByProgram ??= change.CurrentState == ConnectionState.Closed && !sql.IsBroken
                && !Regex.IsMatch(Environment.StackTrace, @"OdbcConnection\.ConnectionIsAlive|Session\.SetFailed");
        }
        else if (wasClosedByProgram is not null && !isEnded)
        {
            // Dapper opens a closed connection by itself, and each command would then commit alone.
            connection.Close();
            throw new InvalidOperationException($"the connection to {Name} was closed, so let its transaction fail");
        }
    }

    private async Task LeaveAsync()
    {
        isEnded = true;
        hook?.Dispose();
        if (await Tasks.FailureOfAsync(sql.EndAsync).ConfigureAwait(false) is not null)
        {
            Disconnect();
        }
    }

    private void Disconnect()
    {
        isEnded = true;
        try
        {
            connection.Close();
        }
        catch (Exception error)
        {
            Trace.TraceWarning($"Handfast could not close the connection to {Name}: {error.Message}");
        }
    }
}
