namespace Handfast;

/// <summary>A resource that the coordinator has added to a transaction, with its script if it is a database.</summary>
/// <param name="Answer">The <c>Enlisted</c>.</param>
/// <param name="Session">The transaction's session.</param>
/// <param name="Gtrid">The ID of the transaction.</param>
/// <param name="Deadline">When the transaction times out, by <see cref="Clock"/>.</param>
internal sealed record Enlisted(Fields Answer, Session Session, string Gtrid, long Deadline)
{
    /// <summary>The <c>Xid</c> of the resource's branch.</summary>
    public Fields Xid { get; } = Answer.Message(Wire.Enlisted.Xid);

    public Fields Script { get; } = Answer.Message(Wire.Enlisted.Script);

    public Fields Resource { get; } = Answer.Message(Wire.Enlisted.Resource);

    /// <summary>The errors of <see cref="UndoAsync"/>, from which the server learns of rows that have stayed.</summary>
    public List<Exception> UndoErrors { get; } = [];

    public string Name => Resource.Text(Wire.Resource.Name);

    public string Kind => Resource.Text(Wire.Resource.Kind);

    /// <summary>The first word of the kind, such as "postgres".</summary>
    public string Database => Kind.Split('-')[0];

    public bool IsPostgres => Database == "postgres";

    public bool IsMysql => Database == "mysql";

    public bool IsSqlite => Database == "sqlite";

    /// <summary>Whether the server reaches the database over ODBC.</summary>
    public bool IsOdbc => Database == "odbc";

    /// <summary>
    /// Whether the prepare may succeed without the marker row, so that only the closing SQL shows a rollback (P129).
    /// </summary>
    public bool NeedsClosing => Answer.Flag(Wire.Enlisted.NeedsClosing);

    /// <summary>The statements that a framework's transaction runs before the work.</summary>
    public List<string> OpeningSql => Answer.Texts(Wire.Enlisted.Sql);

    public long LeftMs => Math.Max(1, Deadline - Clock.Now);

    /// <summary>Returns a list of the script, with its placeholders filled.</summary>
    public List<string> Statements(TextField list, string? level = null) =>
    [
        .. Script.Texts(list).Where(each => level is not null || !each.Contains("{level}")).Select(each => each
            .Replace("{gtrid}", Bytes.Hex(Xid.Bytes(Wire.Xid.Gtrid))).Replace("{ms}", $"{LeftMs}")
            .Replace("{level}", level)),
    ];

    public Task ApplySettingsAsync(Func<string, Task> execute) => TryEachAsync(Wire.Script.Settings, execute);

    public async Task UndoAsync(Func<string, Task> execute) =>
        UndoErrors.AddRange(await TryEachAsync(Wire.Script.Undo, execute).ConfigureAwait(false));

    /// <summary>Runs all statements of a list, and returns their errors.</summary>
    public async Task<List<Exception>> TryEachAsync(TextField list, Func<string, Task> execute)
    {
        List<Exception> errors = [];
        foreach (var statement in Statements(list))
        {
            if (await Tasks.FailureOfAsync(() => execute(statement)).ConfigureAwait(false) is { } error)
            {
                errors.Add(error);
            }
        }
        return errors;
    }

    /// <summary>Begins the work within a framework's transaction.</summary>
    public async Task OpenAsync(Func<string, Task> execute)
    {
        await ApplySettingsAsync(execute).ConfigureAwait(false);
        await Enclosure.RunAsync(execute, OpeningSql).ConfigureAwait(false);
    }

    /// <summary>Asks the server for its verdict on an error at this database.</summary>
    public Task<Verdict> ClassifyAsync(Exception error, Step step, bool hidesText = false) =>
        Verdict.Of(error, step, [this], [], hidesText).ClassifyAsync(Session);

    public JoinException IsNoKindFor(string method) => JoinException.Misuse(
        $"{Name} is registered as {Kind} and cannot be used with {method}"
        + (IsOdbc ? "; work within its driver's transaction, with WithinAsync or Ambient.Enlist" : ""));
}
