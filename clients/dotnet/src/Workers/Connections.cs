using System.Data;
using System.Data.Common;
using System.Diagnostics;

namespace Handfast;

/// <summary>The database connections that one consumer keeps between its transactions, by resource.</summary>
internal sealed class Connections
{
    private readonly Dictionary<string, DbConnection> open = [];

    public DbConnection this[string resource] => open[resource];

    /// <summary>Opens those that are missing or have been closed.</summary>
    public async Task OpenAsync(Dictionary<string, Func<DbConnection>> wanted, CancellationToken token)
    {
        foreach (var each in wanted)
        {
            if (!open.TryGetValue(each.Key, out var connection))
            {
                connection = open[each.Key] = each.Value();
            }
            if (connection.State == ConnectionState.Closed)
            {
                await connection.OpenAsync(token).ConfigureAwait(false);
            }
        }
    }

    public void Close()
    {
        foreach (var each in open)
        {
            try
            {
                each.Value.Dispose();
            }
            catch (Exception error)
            {
                Trace.TraceWarning("Handfast could not close the connection to {0}: {1}", each.Key, error.Message);
            }
        }
        open.Clear();
    }
}
