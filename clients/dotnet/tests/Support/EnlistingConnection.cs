using System.Collections.Concurrent;
using System.Data;
using System.Data.Common;
using System.Diagnostics.CodeAnalysis;
using System.Transactions;
using IsolationLevel = System.Data.IsolationLevel;

namespace Handfast.Tests;

/// <summary>
/// Gives a test driver three habits of Npgsql. A connection that is opened in a scope enlists. Its session stays with
/// the scope when it is closed, for the next one. A command refuses a transaction that has ended.
/// </summary>
internal sealed class EnlistingConnection(TestDatabase database) : DbConnection, ICloneable
{
    private static readonly ConcurrentDictionary<Transaction, DbConnection> Sessions = new();

    private DbConnection? session;
    private bool isEnlisted;

    /// <summary>Whether the rollback of its session throws, as MySqlConnector's can.</summary>
    public bool FailsToRollBack { get; init; }

    public override ConnectionState State => session?.State ?? ConnectionState.Closed;

    [AllowNull]
    public override string ConnectionString { get; set; } = "";

    public override string Database => "";

    public override string DataSource => "";

    public override string ServerVersion => "";

    public object Clone() => new EnlistingConnection(database);

    public override void Open()
    {
        isEnlisted = Transaction.Current is not null;
        session = Transaction.Current is { } scope ? Sessions.GetOrAdd(scope, Enlist) : database.Open();
    }

    public override void Close()
    {
        (isEnlisted ? null : session)?.Dispose();
        session = null;
    }

    public override void ChangeDatabase(string databaseName) => throw new NotSupportedException();

    protected override DbTransaction BeginDbTransaction(IsolationLevel isolationLevel) =>
        new Work(this, session!.BeginTransaction(isolationLevel));

    protected override DbCommand CreateDbCommand() => new Command(session!.CreateCommand());

    protected override void Dispose(bool disposing)
    {
        Close();
        base.Dispose(disposing);
    }

    private DbConnection Enlist(Transaction scope)
    {
        using var suppressed = new TransactionScope(TransactionScopeOption.Suppress);
        var opened = database.Open();
        scope.EnlistVolatile(new Branch(opened, FailsToRollBack), EnlistmentOptions.None);
        opened.Execute(database.Url.StartsWith("sqlite:", StringComparison.Ordinal) ? "begin immediate" : "begin");
        return opened;
    }

    /// <summary>Commits only in one phase, because nothing would recover a prepared transaction.</summary>
    private sealed class Branch(DbConnection session, bool failsToRollBack) : ISinglePhaseNotification
    {
        public void SinglePhaseCommit(SinglePhaseEnlistment singlePhaseEnlistment)
        {
            try
            {
                using (session)
                {
                    session.Execute("commit");
                }
            }
            catch (Exception error)
            {
                singlePhaseEnlistment.InDoubt(error);
                return;
            }
            singlePhaseEnlistment.Committed();
        }

        public void Prepare(PreparingEnlistment preparingEnlistment) => preparingEnlistment.ForceRollback();

        public void Rollback(Enlistment enlistment)
        {
            session.Dispose();
            (failsToRollBack ? throw new IOException("the connection is broken") : enlistment).Done();
        }

        public void Commit(Enlistment enlistment) => throw new NotSupportedException();

        public void InDoubt(Enlistment enlistment) => throw new NotSupportedException();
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

    private sealed class Command(DbCommand inner) : DbCommand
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

        public override int ExecuteNonQuery() => inner.ExecuteNonQuery();

        public override object? ExecuteScalar() => inner.ExecuteScalar();

        protected override DbParameter CreateDbParameter() => inner.CreateParameter();

        protected override DbDataReader ExecuteDbDataReader(CommandBehavior behavior) => inner.ExecuteReader(behavior);

        protected override void Dispose(bool disposing)
        {
            inner.Dispose();
            base.Dispose(disposing);
        }
    }
}
