using System.Data.Common;
using System.Reflection;

namespace Handfast;

/// <summary>
/// Turns each commit of a SQLite connection into a rollback, until its disposal. The script's guard needs foreign keys,
/// which are off by default in the drivers that have this event: System.Data.SQLite and Mono.Data.Sqlite.
/// </summary>
internal sealed class CommitHook : IDisposable
{
    private readonly DbConnection connection;
    private readonly EventInfo? commit;
    private Delegate? handler;

    public CommitHook(DbConnection connection)
    {
        (this.connection, commit) = (connection, connection.GetType().GetEvent("Commit"));
        if (commit is not null)
        {
            handler = Delegate.CreateDelegate(commit.EventHandlerType!, new Action<object, EventArgs>(Refuse).Method);
            commit.AddEventHandler(connection, handler);
        }
    }

    public void Dispose()
    {
        try
        {
            if (Interlocked.Exchange(ref handler, null) is { } added)
            {
                commit!.RemoveEventHandler(connection, added);
            }
        }
        catch (TargetInvocationException)
        {
            // The connection is closed, and has no hook any more.
        }
    }

    private static void Refuse(object sender, EventArgs commit) =>
        commit.GetType().GetField("AbortTransaction")!.SetValue(commit, true);
}
