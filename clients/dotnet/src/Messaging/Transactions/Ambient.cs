using System.Data.Common;

namespace Handfast.Messaging;

/// <summary>Lets databases take part in a <c>TransactionScope</c> through Handfast, in place of MSDTC.</summary>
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

    /// <summary>
    /// Makes the scope's sends and receives commit with the transaction that a database's driver has in the scope. Call
    /// it before the first write. Connections with the same settings may then open and close, one at a time.
    /// </summary>
    /// <param name="resource">The name under which the database is registered, without two-phase commit.</param>
    /// <param name="connection">
    /// It must be closed, and is then opened and closed again, or it must have been opened inside the scope.
    /// </param>
    public static void Enlist(string resource, DbConnection connection) =>
        Scope(nameof(Enlist), resource, connection).Enlist(resource, connection);

    private static ScopeEnlistment Scope(string method, string resource, DbConnection connection)
    {
        Check.NotNull(resource, nameof(resource));
        Check.NotNull(connection, nameof(connection));
        return ScopeEnlistment.Current() ?? throw new InvalidOperationException($"Ambient.{method} needs a "
            + "TransactionScope; a scope outlasts an await only with TransactionScopeAsyncFlowOption.Enabled");
    }
}
