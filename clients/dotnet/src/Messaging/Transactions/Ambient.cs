using System.Data;
using System.Data.Common;

namespace Handfast.Messaging;

/// <summary>Lets databases and other processes take part in a <c>TransactionScope</c>, in place of MSDTC.</summary>
public static class Ambient
{
    /// <summary>The id of the scope's transaction at the server. It is null until that has begun.</summary>
    public static string? TransactionId => ScopeEnlistment.Find()?.Work.Id;

    /// <summary>Makes the work on a connection commit together with the scope's sends and receives.</summary>
    /// <remarks>The work has the scope's isolation level, which is serializable by default.</remarks>
    /// <param name="resource">The name under which the database is registered at the server.</param>
    /// <param name="connection">
    /// It must be opened before the scope, so that its driver does not enlist, and stay open until the scope has ended.
    /// </param>
    /// <returns>The transaction that commands name. The scope ends it; the program must not.</returns>
    public static DbTransaction Join(string resource, DbConnection connection) =>
        Scope(nameof(Join), resource, connection).Join(resource, connection);

    /// <inheritdoc cref="Join(string, DbConnection)"/>
    public static DbTransaction Join(string resource, IDbConnection connection) => Join(resource, OfDriver(connection));

    /// <summary>
    /// Makes the scope's sends and receives commit with the transaction that a database's driver has in the scope. Call
    /// it before the first write. Connections with the same settings may then open and close, one at a time.
    /// </summary>
    /// <remarks>
    /// A savepoint undoes a send only if a connection that was passed here is open at the send, without a reader.
    /// </remarks>
    /// <param name="resource">The name under which the database is registered, without two-phase commit.</param>
    /// <param name="connection">
    /// It must be closed, and is then opened and closed again, or it must have been opened inside the scope.
    /// </param>
    public static void Enlist(string resource, DbConnection connection) =>
        Scope(nameof(Enlist), resource, connection).Enlist(resource, connection);

    /// <inheritdoc cref="Enlist(string, DbConnection)"/>
    public static void Enlist(string resource, IDbConnection connection) => Enlist(resource, OfDriver(connection));

    /// <summary>
    /// Returns a token with which one other process can join the scope's transaction, once. The transaction rolls back
    /// unless that process has finished before the commit. A scope that has joined can export too.
    /// </summary>
    public static string Export() => Scope(nameof(Export)).Work.Run(own => own.ExportAsync());

    /// <summary>
    /// Makes the scope a part of another process's transaction. Call it first in the scope; a failure rolls that back.
    /// The end of the completed scope then only finishes its part, and the transaction's owner decides the outcome.
    /// </summary>
    /// <param name="token">The result of <see cref="Export"/>, or of any other client's export.</param>
    /// <param name="machineName">The machine whose server coordinates the transaction.</param>
    public static void JoinTransaction(string token, string machineName = ".") =>
        Scope(nameof(JoinTransaction)).JoinTransaction(token, machineName);

    private static DbConnection OfDriver(IDbConnection connection) =>
        Check.NotNull(connection, nameof(connection)) as DbConnection ?? throw new ArgumentException(
            $"{connection.GetType()} is no DbConnection; pass the driver's connection that it wraps",
            nameof(connection));

    private static ScopeEnlistment Scope(string method, string resource, DbConnection connection)
    {
        Check.NotNull(resource, nameof(resource));
        Check.NotNull(connection, nameof(connection));
        return Scope(method);
    }

    private static ScopeEnlistment Scope(string method) =>
        ScopeEnlistment.Current() ?? throw new InvalidOperationException($"Ambient.{method} needs a "
            + "TransactionScope; a scope outlasts an await only with TransactionScopeAsyncFlowOption.Enabled");
}
