using System.Reflection;
using System.Transactions;

namespace Handfast;

/// <summary>
/// Keeps <see cref="HandfastClient"/> from committing inside a <see cref="TransactionScope"/>, in which only
/// <c>Handfast.Messaging</c> takes part.
/// </summary>
internal static class ScopeCheck
{
    private const string Text = "HandfastClient takes no part in a TransactionScope, so its work would stay if the "
        + "scope rolls back; use a MessageQueue with MessageQueueTransactionType.Automatic, or WithinAsync, or a scope "
        + "with TransactionScopeOption.Suppress if the work is meant to commit by itself";

    /// <summary>No public member tells a suppressed scope from none. Mono lacks this method.</summary>
    private static readonly MethodInfo? FindScope =
        typeof(Transaction).GetMethod("GetCurrentTransactionAndScope", BindingFlags.Static | BindingFlags.NonPublic);

    /// <summary>Returns the server for work that commits by itself, and throws in a scope.</summary>
    public static Server OutsideOfScope(this Server server) =>
        server.IsOfMessaging || !HasTransaction() ? server : throw new InvalidOperationException(Text);

    /// <summary>Returns whether the innermost scope suppresses the transaction, or null on Mono.</summary>
    public static bool? IsSuppressed()
    {
        var types = Array.ConvertAll(FindScope?.GetParameters() ?? [], each => each.ParameterType);
        var index = Array.IndexOf(types, typeof(TransactionScope).MakeByRefType());
        if (index < 0)
        {
            return null;
        }
        var arguments = new object?[types.Length];
        FindScope!.Invoke(null, arguments);
        return arguments[index] is not null && !HasTransaction();
    }

    private static bool HasTransaction()
    {
        try
        {
            return Transaction.Current is not null;
        }
        catch (InvalidOperationException)
        {
            // A scope hides its transaction between Complete and Dispose.
            return true;
        }
    }
}
