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
/// that has ended, and a connection with an open reader.
/// </summary>
internal sealed class EnlistingConnection(TestDatabase database) : DbConnection, ICloneable
{
    private static readonly ConcurrentDictionary<Transaction, List<Branch>> Branches = new();

    private DbConnection? session;
    private Branch? branch;
    private DbDataReader? reader;

    /// <summary>Whether it refuses a second session, and commits after the scope's decision.</summary>
    public bool IsLikeMySqlConnector { get; init; }

    /// <summary>Whether its session is lost at the end of the scope. MySqlConnector then throws.</summary>
    public bool IsLostAtEnd { get; init; }

    public override ConnectionState State => session?.State ?? ConnectionState.Closed;

    [AllowNull]
    public override string ConnectionString { get; set; } = "";

    public override string Database => "";

    public override string DataSource => "";

    public override string ServerVersion => "";

    public object Clone() => new EnlistingConnection(database) { IsLikeMySqlConnector = IsLikeMySqlConnector };

    public override void Open()
    {
        branch = Transaction.Current is { } scope ? Take(scope) : null;
        session = branch?.Session ?? database.Open();
    }

    public override void Close()
    {
        (branch is null ? session : null)?.Dispose();
        branch?.IsIdle = true;
        (session, branch) = (null, null);
    }

    public override void ChangeDatabase(string databaseName) => throw new NotSupportedException();

    protected override DbTransaction BeginDbTransaction(IsolationLevel isolationLevel) =>
        new Work(this, session!.BeginTransaction(isolationLevel));

    protected override DbCommand CreateDbCommand() => new Command(this, session!.CreateCommand());

    protected override void Dispose(bool disposing)
    {
        Close();
        base.Dispose(disposing);
    }

    private Branch Take(Transaction scope)
    {
        var branches = Branches.GetOrAdd(scope, _ => []);
        if (branches.Find(each => each.IsIdle) is { } idle)
        {
            idle.IsIdle = false;
            return idle;
        }
        if (IsLikeMySqlConnector && branches.Count > 0)
        {
            throw new NotSupportedException("one connection is open in this transaction already");
        }
        using var suppressed = new TransactionScope(TransactionScopeOption.Suppress);
        var opened = database.Open();
        branches.Add(IsLikeMySqlConnector ? new Branch(opened, IsLostAtEnd) : new PreparingBranch(opened));
        _ = branches[^1] is ISinglePhaseNotification single
            ? scope.EnlistVolatile(single, EnlistmentOptions.None)
            : scope.EnlistVolatile(branches[^1], EnlistmentOptions.None);
        opened.Execute(database.Url.StartsWith("sqlite:", StringComparison.Ordinal) ? "begin immediate" : "begin");
        return branches[^1];
    }

    /// <summary>MySqlConnector's enlistment without XA. Its prepare does nothing.</summary>
    private class Branch(DbConnection session, bool isLostAtEnd) : IEnlistmentNotification
    {
        public DbConnection Session => session;

        public bool IsIdle { get; set; }

        /// <summary>The name of the prepared transaction, if there is one.</summary>
        protected string? Prepared { get; set; }

        public virtual void Prepare(PreparingEnlistment preparingEnlistment) => preparingEnlistment.Prepared();

        public void Commit(Enlistment enlistment) =>
            End(enlistment, Prepared is null ? "commit" : $"commit prepared '{Prepared}'");

        public void Rollback(Enlistment enlistment) =>
            End(enlistment, Prepared is null ? null : $"rollback prepared '{Prepared}'");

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
    private sealed class PreparingBranch(DbConnection session) : Branch(session, false), ISinglePhaseNotification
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
