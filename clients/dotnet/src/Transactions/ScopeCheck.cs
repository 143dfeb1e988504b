using System.Runtime.CompilerServices;
using System.Transactions;

namespace Handfast;

/// <summary>
/// Keeps <see cref="HandfastClient"/> from committing unnoticed inside a <see cref="TransactionScope"/>, in which only
/// <c>Handfast.Messaging</c> takes part.
/// </summary>
internal static class ScopeCheck
{
    private const string Text = "HandfastClient takes no part in a TransactionScope, so its work stays if the scope "
        + "rolls back; use a MessageQueue with MessageQueueTransactionType.Automatic, or WithinAsync, or a scope with "
        + "TransactionScopeOption.Suppress if the work is meant to commit by itself";

    /// <summary>All clones of a transaction share the key. An entry outlasts a timeout, as the scope does.</summary>
    private static readonly ConditionalWeakTable<TransactionInformation, object> Joined = new();

    public static void NoteJoined(Transaction transaction) =>
        Joined.GetOrCreateValue(transaction.TransactionInformation);

    /// <summary>
    /// Returns the server for work that commits by itself. Throws in a scope that Handfast has joined, and warns in any
    /// other.
    /// </summary>
    public static Server OutsideOfScope(this Server server)
    {
        if (server.IsOfMessaging)
        {
            return server;
        }
        TransactionInformation? scope;
        try
        {
            scope = Transaction.Current?.TransactionInformation;
        }
        catch (InvalidOperationException)
        {
            // A scope hides its transaction between Complete and Dispose.
            Warning.Once(Text);
            return server;
        }
        if (scope is not null)
        {
            if (Joined.TryGetValue(scope, out _))
            {
                throw new InvalidOperationException(Text);
            }
            Warning.Once(Text);
        }
        return server;
    }
}
