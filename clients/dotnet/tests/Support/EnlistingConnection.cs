using System.Collections.Concurrent;
using System.Data;
using System.Data.Common;
using System.Diagnostics.CodeAnalysis;
using System.Transactions;
using IsolationLevel = System.Data.IsolationLevel;

namespace Handfast.Tests;

/// <summary>
/// Gives a test driver the habits of Npgsql. A connection that is opened in a scope enlists. Its session stays with
/// the scope when it is closed, for the next one. Two sessions commit in two phases. A command refuses a transaction
/// that has ended, and a connection with an open reader. A connection that is open at the rollback stays usable.
/// </summary>
internal sealed class EnlistingConnection(TestDatabase database) : DbConnection, ICloneable
{
    /// <summary>Makes MariaDB's ODBC driver take several statements at once, as the drivers that enlist do.</summary>
    private const string MultipleStatements = ";OPTION=67108864";

    private static readonly ConcurrentDictionary<Transaction, List<Branch>> Branches = new();

    private DbConnection? session;
    private Branch? branch;
    private DbDataReader? reader;

    /// <summary>Whether it refuses a second session, and commits after the scope's decision.</summary>
    public bool IsLikeMySqlConnector { get; init; }

    /// <summary>
    /// Whether it enlists as promotable, tests an idle session, and runs commands only inside their scope, as SqlClient
    /// does with <c>Transaction Binding=Explicit Unbind</c>.
    /// </summary>
    public bool IsLikeSqlClient { get; init; }

    /// <summary>Whether its session is lost at the end of the scope. MySqlConnector then throws.</summary>
    public bool IsLostAtEnd { get; init; }

    public int Commands { get; private set; }

    public override ConnectionState State => session?.State ?? ConnectionState.Closed;

    [AllowNull]
    public override string ConnectionString { get; set; } = "";

    public override string Database => "";

    public override string DataSource => "";

    public override string ServerVersion => "";

    public object Clone() => new EnlistingConnection(database)
    {
        IsLikeMySqlConnector = IsLikeMySqlConnector,
        IsLikeSqlClient = IsLikeSqlClient,
    };

    public override void Open()
    {
        branch = Transaction.Current is { } scope ? Take(scope) : null;
        session = branch?.Session ?? database.Open();
    }

    public override void Close()
    {
        (branch is null or { IsRolledBack: true } ? session : null)?.Dispose();
        branch?.IsIdle = true;
        (session, branch) = (null, null);
    }

    public override void ChangeDatabase(string databaseName) => throw new NotSupportedException();

    protected override DbTransaction BeginDbTransaction(IsolationLevel isolationLevel) =>
        new Work(this, session!.BeginTransaction(isolationLevel));

    protected override DbCommand CreateDbCommand()
    {
        Commands++;
        return new Command(this, session!.CreateCommand());
    }

    protected override void Dispose(bool disposing)
    {
        Close();
        base.Dispose(disposing);
    }

    private static void Test(DbConnection idle)
    {
        try
        {
            idle.Execute("select 1");
        }
        catch (InvalidOperationException error) when (error.InnerException is DbException lost)
        {
            throw lost;
        }
    }

    private Branch Take(Transaction scope)
    {
        var branches = Branches.GetOrAdd(scope, _ => []);
        if (branches.Find(each => each is { IsIdle: true, IsRolledBack: false }) is { } idle)
        {
            if (IsLikeSqlClient)
            {
                Test(idle.Session);
            }
            idle.IsIdle = false;
            return idle;
        }
        if (scope.TransactionInformation.Status == TransactionStatus.Aborted)
        {
            throw new TransactionAbortedException();
        }
        if (IsLikeMySqlConnector && branches.Count > 0)
        {
            throw new NotSupportedException("one connection is open in this transaction already");
        }
        if (IsLikeSqlClient && branches.Count > 0)
        {
            // This promotes the transaction, which fails without MSDTC.
            TransactionInterop.GetExportCookie(scope, [0]);
        }
        using var suppressed = new TransactionScope(TransactionScopeOption.Suppress);
        var opened = Drivers.Create(database.Url);
        opened.ConnectionString += database == TestDatabase.Mariadb ? MultipleStatements : "";
        opened.Open();
        branches.Add(IsLikeMySqlConnector ? new Branch(opened, IsLostAtEnd)
            : IsLikeSqlClient ? new PromotableBranch(opened)
            : new PreparingBranch(opened));
        object _ = branches[^1] switch
        {
            IPromotableSinglePhaseNotification promotable => scope.EnlistPromotableSinglePhase(promotable),
            ISinglePhaseNotification single => scope.EnlistVolatile(single, EnlistmentOptions.None),
            var plain => scope.EnlistVolatile(plain, EnlistmentOptions.None),
        };
        opened.Execute(database.IsSqlite ? "begin immediate" : "begin");
        return branches[^1];
    }

    /// <summary>MySqlConnector's enlistment without XA. Its prepare does nothing.</summary>
    private class Branch(DbConnection session, bool isLostAtEnd) : IEnlistmentNotification
    {
        public DbConnection Session => session;

        public bool IsIdle { get; set; }

        public bool IsRolledBack { get; private set; }

        /// <summary>The name of the prepared transaction, if there is one.</summary>
        protected string? Prepared { get; set; }

        public virtual void Prepare(PreparingEnlistment preparingEnlistment) => preparingEnlistment.Prepared();

        public void Commit(Enlistment enlistment) =>
            End(enlistment, Prepared is null ? "commit" : $"commit prepared '{Prepared}'");

        public void Rollback(Enlistment enlistment)
        {
            IsRolledBack = true;
            if (IsIdle || isLostAtEnd || Prepared is not null)
            {
                End(enlistment, Prepared is null ? null : $"rollback prepared '{Prepared}'");
                return;
            }
            try
            {
                session.Execute("rollback");
            }
            catch (Exception error) when (error is DbException or InvalidOperationException)
            {
                session.Dispose();
            }
            enlistment.Done();
        }

        public void InDoubt(Enlistment enlistment) => throw new NotSupportedException();

        private void End(Enlistment enlistment, string? sql)
        {
            using (session)
            {
                if (sql is not null && !isLostAtEnd)
                {
                    session.Execute(sql);
                }
            }
            enlistment.Done();
            if (isLostAtEnd)
            {
                throw new IOException("the connection is broken");
            }
        }
    }

    /// <summary>Npgsql's enlistment. Only PostgreSQL knows its prepare.</summary>
    private class PreparingBranch(DbConnection session) : Branch(session, false), ISinglePhaseNotification
    {
        public void SinglePhaseCommit(SinglePhaseEnlistment singlePhaseEnlistment)
        {
            try
            {
                using (Session)
                {
                    Session.Execute("commit");
                }
            }
            catch (Exception error)
            {
                singlePhaseEnlistment.InDoubt(error);
                return;
            }
            singlePhaseEnlistment.Committed();
        }

        public override void Prepare(PreparingEnlistment preparingEnlistment)
        {
            var name = Guid.NewGuid().ToString();
            try
            {
                Session.Execute($"prepare transaction '{name}'");
            }
            catch (DbException error)
            {
                Session.Dispose();
                preparingEnlistment.ForceRollback(error);
                return;
            }
            Prepared = name;
            preparingEnlistment.Prepared();
        }
    }

    /// <summary>SqlClient's enlistment. It decides the scope, after all volatile enlistments have prepared.</summary>
    private sealed class PromotableBranch(DbConnection session)
        : PreparingBranch(session), IPromotableSinglePhaseNotification
    {
        public void Initialize()
        {
        }

        public byte[] Promote() => new byte[24];

        public void Rollback(SinglePhaseEnlistment singlePhaseEnlistment)
        {
            Session.Dispose();
            singlePhaseEnlistment.Aborted();
        }
    }

    private sealed class Work(DbConnection owner, DbTransaction inner) : DbTransaction
    {
        public DbTransaction Open => inner.Connection is null ? throw new InvalidOperationException("ended") : inner;

        public override IsolationLevel IsolationLevel => inner.IsolationLevel;

        protected override DbConnection DbConnection => owner;

        public override void Commit() => inner.Commit();

        public override void Rollback() => inner.Rollback();

        protected override void Dispose(bool disposing)
        {
            inner.Dispose();
            base.Dispose(disposing);
        }
    }

    private sealed class Command(EnlistingConnection owner, DbCommand inner) : DbCommand
    {
        [AllowNull]
        public override string CommandText { get => inner.CommandText; set => inner.CommandText = value; }

        public override int CommandTimeout { get; set; }

        public override CommandType CommandType { get; set; }

        public override bool DesignTimeVisible { get; set; }

        public override UpdateRowSource UpdatedRowSource { get; set; }

        protected override DbConnection? DbConnection { get; set; }

        protected override DbParameterCollection DbParameterCollection => inner.Parameters;

        protected override DbTransaction? DbTransaction
        {
            get => inner.Transaction;
            set => inner.Transaction = ((Work?)value)?.Open;
        }

        public override void Cancel() => inner.Cancel();

        public override void Prepare() => inner.Prepare();

        public override int ExecuteNonQuery() => owner.reader is { IsClosed: false }
            ? throw new InvalidOperationException("the connection is in use")
            : owner.branch is PromotableBranch && System.Transactions.Transaction.Current is null
            ? throw new InvalidOperationException("the connection's transaction is not the current one")
            : inner.ExecuteNonQuery();

        public override object? ExecuteScalar() => inner.ExecuteScalar();

        protected override DbParameter CreateDbParameter() => inner.CreateParameter();

        protected override DbDataReader ExecuteDbDataReader(CommandBehavior behavior) =>
            owner.reader = inner.ExecuteReader(behavior);

        protected override void Dispose(bool disposing)
        {
            inner.Dispose();
            base.Dispose(disposing);
        }
    }
}
