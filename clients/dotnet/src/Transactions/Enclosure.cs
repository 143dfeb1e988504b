namespace Handfast;

/// <summary>
/// A database transaction that a framework begins and commits, and within which a Handfast transaction runs. The
/// client only runs the server's statements in it. They insert the marker row first, and the server reads its fate.
/// </summary>
internal sealed class Enclosure(Enlisted enlisted)
{
    public string Resource => enlisted.Name;

    public Enlisted Enlisted => enlisted;

    /// <summary>The commit request, which only prepares. From then on, the database decides.</summary>
    public Call? Prepare { get; set; }

    /// <summary>Whether the opening statements have run.</summary>
    public bool IsOpened { get; set; }

    /// <summary>Whether the closing statements have run, so that the framework may commit.</summary>
    public bool IsClosed { get; set; }

    /// <summary>Whether a worker's adapter has returned, and so has confirmed the database's commit.</summary>
    public bool HasAdapterReturned { get; set; }

    /// <summary>
    /// Whether the worker may go on before the server's check (P157). At SQLite, and perhaps over ODBC, the server's
    /// statement would wait for the next transaction's write lock.
    /// </summary>
    public bool AllowsReportAhead => HasAdapterReturned && (enlisted.IsMysql || enlisted.IsPostgres);

    /// <summary>The blame that the prepare has found. It holds whatever error the program reports later.</summary>
    public Verdict? Verdict { get; set; }

    /// <summary>Runs statements with the program's function, in order.</summary>
    public static async Task RunAsync(Func<string, Task> execute, List<string> statements)
    {
        foreach (var statement in statements)
        {
            await execute(statement).ConfigureAwait(false);
        }
    }
}
