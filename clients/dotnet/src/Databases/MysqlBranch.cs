using System.Data;
using System.Data.Common;
using System.Globalization;

namespace Handfast;

/// <summary>
/// A MariaDB or MySQL branch. Its end checks that the open transaction is the one that was begun (P48), and that the
/// server flushes each commit (P49). The recipe's read-only session is not used, because a pool would not undo it.
/// </summary>
internal sealed class MysqlBranch(Enlisted enlisted, DbConnection connection) : DatabaseBranch(enlisted, connection)
{
    /// <summary>The database closes a session that is idle for so many seconds beyond the timeout.</summary>
    private const int WaitLonger = 30;

    /// <summary>Counts rollbacks, commits, and the usual statements that commit implicitly.</summary>
    private const string Counters = "SHOW SESSION STATUS WHERE Variable_name IN ("
        + "'Handler_rollback', 'Com_rollback', 'Com_commit', 'Com_begin', 'Com_lock_tables', 'Com_truncate', "
        + "'Com_create_table', 'Com_alter_table', 'Com_rename_table', 'Com_drop_table', 'Com_create_index', "
        + "'Com_drop_index', 'Com_analyze', 'Com_optimize')";

    private static readonly Recipe Recipe = new("mysql");

    /// <summary>The numbers here are refusals of a login that the recipe lists otherwise or not at all.</summary>
    private static readonly string[] Outages =
        [.. Recipe.List("blame.connection", "blame.world"), "1044", "1049", "1130", "1698", "1862", "3118", "4151"];

    private static readonly string[] NotTheMessages = Recipe.List("blame.cut", "blame.connection", "blame.world");

    /// <summary>The statement that restores the session's settings.</summary>
    private string restore = "";

    /// <summary>The session's counters after the begin. They tell how the transaction has ended.</summary>
    private List<(string? Name, string? Value)> counters = [];

    public static bool IsOutage(DatabaseError error) => error.Is(Dialect.Mysql, Outages);

    public override bool Blames(DatabaseError error) =>
        error is { Dialect: Dialect.Mysql, Code: not null, IsDisconnect: false }
        && !error.Is(Dialect.Mysql, NotTheMessages);

    protected override async Task BeginAsync()
    {
        try
        {
            // MySQL has no variable for this, but refuses the statement inside a transaction.
            await Sql.ExecuteAsync("SET TRANSACTION READ WRITE").ConfigureAwait(false);
        }
        catch (DbException error) when (DatabaseError.Of(error).Code == "1568")
        {
            throw InTransaction();
        }
        await CheckAsync().ConfigureAwait(false);
        await Sql.BeginAsync(IsolationLevel.Unspecified).ConfigureAwait(false);
        if (!IsLast || Enlisted.Isolation is not null)
        {
            // XA START and SET TRANSACTION refuse the transaction that the driver may have opened.
            await ExecuteAsync("transaction.roll_back").ConfigureAwait(false);
        }
        if (Enlisted.Isolation is { } level)
        {
            await Sql.ExecuteAsync($"SET TRANSACTION ISOLATION LEVEL {level}").ConfigureAwait(false);
        }
        await ExecuteAsync(IsLast ? "transaction.begin" : "xa.begin").ConfigureAwait(false);
        counters = IsLast ? await ReadCountersAsync().ConfigureAwait(false) : [];
    }

    protected override async Task MarkAsync()
    {
        try
        {
            await ExecuteAsync("transaction.is_begun").ConfigureAwait(false);
        }
        catch (DbException thrown) when (DatabaseError.Of(thrown) is { IsOutage: true } error)
        {
            throw new BranchException(thrown, error.IsSessionLimit ? Blame.Unknown : Blame.None);
        }
        catch (DbException error)
        {
            // Unless the counters tell that the program has ended it, the program has caught a deadlock.
            var text = $"its transaction has ended already ({error.Message}); do the work again after a deadlock";
            throw new BranchException(text, error, Blame.Unknown);
        }
        IsProved = true;
        await ExecuteAsync("transaction.decide", "transaction.mark").ConfigureAwait(false);
        if (!IsLast)
        {
            await ExecuteAsync("xa.end", "xa.prepare").ConfigureAwait(false);
        }
    }

    protected override async Task DecideAsync()
    {
        try
        {
            await ExecuteAsync("transaction.commit").ConfigureAwait(false);
        }
        catch (DbException error) when (Is(error, "answer.rolled_back"))
        {
            throw new BranchException(error, Blame.None);
        }
        await CheckMarkerAsync().ConfigureAwait(false);
    }

    protected override async Task RollBackAsync()
    {
        if (IsLast)
        {
            FoundEnd = IsProved ? FoundEnd : await FindEndAsync().ConfigureAwait(false);
            await ExecuteAsync("transaction.roll_back").ConfigureAwait(false);
            return;
        }
        try
        {
            await ExecuteAsync("xa.end").ConfigureAwait(false);
        }
        catch (DbException)
        {
            // The branch has not begun, has ended, or can only be rolled back.
        }
        try
        {
            await ExecuteAsync("xa.roll_back").ConfigureAwait(false);
        }
        catch (DbException error) when (Is(error, "answer.no_branch"))
        {
            // Nothing is left of the branch.
        }
    }

    protected override Task RestoreAsync() => Sql.ExecuteAsync(restore);

    private static bool Is(DbException error, string list) =>
        DatabaseError.Of(error).Is(Dialect.Mysql, Recipe.List(list));

    /// <summary>Checks that the database is the registered one (P3), writable and durable.</summary>
    private async Task CheckAsync()
    {
        string[] problems =
        [
            "only reads; connect to its primary",
            "can lose commits when the power fails; set innodb_flush_log_at_trx_commit = 1 and sync_binlog = 1",
            "needs xa_detach_on_prepare = ON",
        ];
        // A driver that takes the recipe's user variable for a parameter fails here, and not at the commit.
        var query = $"SELECT (SELECT resource_id FROM {Enlisted.ResourceTable}), {Recipe["condition.takes_writes"]}, "
            + $"{Recipe["condition.is_flushed"]}, {(IsLast ? "1" : Recipe["xa.is_detached"])}, "
            + "@@max_allowed_packet, @@SESSION.wait_timeout, @@SESSION.autocommit = 1, ISNULL(@handfast_outcome)";
        var row = await IdentifyAsync(query, Dialect.Mysql, ["1146"]).ConfigureAwait(false);
        if (problems.Where((_, index) => row[index + 1] != "1").FirstOrDefault() is { } problem)
        {
            throw new JoinException($"{Name} {problem}");
        }
        StatementBytesMax = Number(4);
        restore = $"SET SESSION wait_timeout = {Number(5)}, SESSION autocommit = {Number(6)}";

        long Number(int column) => Convert.ToInt64(row[column], CultureInfo.InvariantCulture);
    }

    private async Task<ProgramEnd> FindEndAsync()
    {
        try
        {
            await ExecuteAsync("transaction.is_begun").ConfigureAwait(false);
            return ProgramEnd.None;
        }
        catch (DbException error) when (Is(error, "answer.ended"))
        {
            var now = await ReadCountersAsync().ConfigureAwait(false);
            var changed = now.Except(counters).Select(counter => counter.Name).ToList();
            // Any failed statement counts in Handler_rollback, and a rare implicit commit changes no counter.
            return changed.Count == 0 || changed.Except(["Com_rollback", "Handler_rollback"]).Any()
                ? ProgramEnd.Committed
                : changed.Contains("Com_rollback") ? ProgramEnd.RolledBack
                : ProgramEnd.None;
        }
    }

    private async Task<List<(string? Name, string? Value)>> ReadCountersAsync() =>
        (await Sql.RowsAsync(Counters).ConfigureAwait(false)).ConvertAll(row => (row[0], row[1]));

    /// <summary>COMMIT also succeeds if other code has rolled back since the marker row (P6).</summary>
    private async Task CheckMarkerAsync()
    {
        try
        {
            if (await Sql.ValueAsync(Filled(Recipe["transaction.read_outcome"])).ConfigureAwait(false) != "committed")
            {
                throw EndedByOtherCode();
            }
        }
        catch (DbException error) when (DatabaseError.Of(error).Code == "1142")
        {
            // The user may only insert marker rows.
        }
    }

    /// <summary>Runs these entries of the recipe. Not every driver takes several statements at once.</summary>
    private async Task ExecuteAsync(params string[] entries)
    {
        foreach (var statement in entries.SelectMany(Recipe.Statements))
        {
            await Sql.ExecuteAsync(Filled(statement)).ConfigureAwait(false);
        }
    }

    private string Filled(string statement) =>
        statement.Replace("{xid}", Recipe["xa.xid"]).Replace("{gtrid}", Enlisted.GtridHex)
            .Replace("{bqual}", Bytes.Hex(Enlisted.Xid.Bytes(Wire.Xid.Bqual)))
            .Replace("{seconds}", $"{(Enlisted.LeftMs / 1_000) + WaitLonger}")
            .Replace("{outcome}", Enlisted.OutcomeTable);
}
