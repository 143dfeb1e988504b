namespace Handfast;

/// <summary>Runs the statements of a send row. Returns false if it has no connection for them.</summary>
internal delegate Task<bool> WriteRow(List<string> statements);

/// <summary>Writes a row for each send at each database, so that a savepoint can undo the send (P250).</summary>
/// <remarks>
/// A row is never postponed, although most drivers refuse it beside an open reader. Before its next call, the program
/// can set a savepoint, whose rollback would lose the message, or roll back to an earlier one, which would keep it.
/// </remarks>
internal sealed partial class Work
{
    /// <summary>A row does not wait for its send's turn, because the program's statements could pass it.</summary>
    private readonly Turns rowTurns = new();

    /// <summary>The enclosure is the first, because only it can decline a row, and no database may skip one.</summary>
    private volatile RowWriter[] rowWriters = [];
    private long lastRow;

    /// <summary>Set if a row has found that its database's transaction has ended (P129).</summary>
    private Verdict? rejection;

    private IEnumerable<Proto> SendRows => rowWriters.Where(each => each.First > 0).Select(each => new Proto()
        .Text(Wire.SendRows.Resource, each.Enlisted.Name)
        .Number(Wire.SendRows.First, each.First).Number(Wire.SendRows.Last, each.Last));

    private void AddRowWriter(Enlisted enlisted, WriteRow write) => rowWriters = IsDependent ? []
        : enlisted == enclosure?.Enlisted ? [new(enlisted, write), .. rowWriters]
        : [.. rowWriters, new(enlisted, write)];

    /// <summary>Starts to write a row at once, and runs the send in its turn with the row's number, or 0.</summary>
    private async Task<T> InSendTurnAsync<T>(
        string? remote, Func<Target, long, CancellationToken, Task<T>> send, CancellationToken token)
    {
        // After a failure or the end, the connections may be doing other work.
        var writing = rowWriters.Length == 0 ? Task.FromResult(0L)
            : ending.IsCancellationRequested || fault is not null || cancellation is not null
            ? Task.FromException<long>(HasEnded())
            : WriteRowAsync();
        var written = Tasks.FailureOfAsync(() => writing);
        try
        {
            return await InTurnAsync(async stop =>
            {
                await written.ConfigureAwait(false);
                var target = await BeginAsync(remote, stop).ConfigureAwait(false);
                var row = await MustSucceedAsync("a send", ExplainAsync(writing)).ConfigureAwait(false);
                return await send(target, row, stop).ConfigureAwait(false);
            }, token).ConfigureAwait(false);
        }
        finally
        {
            // A cancellation must not leave the connection busy.
            await written.ConfigureAwait(false);
        }
    }

    private async Task<long> WriteRowAsync()
    {
        await rowTurns.TakeAsync(CancellationToken.None).ConfigureAwait(false);
        try
        {
            var row = ++lastRow;
            foreach (var writer in rowWriters)
            {
                if (!await writer.WriteAsync(row).ConfigureAwait(false))
                {
                    lastRow--;
                    return 0;
                }
            }
            return row;
        }
        finally
        {
            rowTurns.Release();
        }
    }

    /// <summary>A database refuses the values of a row only outside of the transaction that has joined.</summary>
    private async Task<long> ExplainAsync(Task<long> writing)
    {
        if (writing.Exception?.InnerException is { } error
            && (await Describe(error, Step.Work).ClassifyAsync(session!).ConfigureAwait(false)).Blame == Blame.Message)
        {
            var text = $"the database's transaction has ended before this send. {RowsMayBeStored}";
            rejection = new(Blame.Reject, text);
            throw new RolledBackException(text, Id, isRetryable: false, error);
        }
        return await writing.ConfigureAwait(false);
    }

    private sealed class RowWriter(Enlisted enlisted, WriteRow write)
    {
        public Enlisted Enlisted => enlisted;

        public long First { get; private set; }

        public long Last { get; private set; }

        public async Task<bool> WriteAsync(long row)
        {
            var statements = enlisted.Statements(Wire.Script.Send).ConvertAll(sql => sql.Replace("{row}", $"{row:x8}"));
            try
            {
                var isWritten = await write(statements).ConfigureAwait(false);
                (First, Last) = isWritten ? (First > 0 ? First : row, row) : (First, Last);
                return isWritten;
            }
            catch (Exception error) when (DatabaseError.IsOutOfTurn(error) && DatabaseError.In(error) is null)
            {
                throw new InvalidOperationException(
                    $"a send writes a row at {enlisted.Name}, and the driver has refused that ({error.Message}); if a "
                    + "reader is open there, read the rows first, and await each statement before you send",
                    error);
            }
        }
    }
}
