using System.Data.Common;

namespace Handfast;

/// <summary>A registered handler. Its <c>RunAsync</c> includes the joins or the adapter.</summary>
internal sealed record Handler(
    string Queue,
    int Batch,
    HandlerOptions Options,
    Dictionary<string, Func<DbConnection>> Joined,
    Func<Delivery, Task> RunAsync)
{
    public GroupSize? GroupSize { get; set; } = Options.CommitEvery > 1 ? new(Options, Group.TimeFactor) : null;

    public TimeoutException TimedOut(Exception? cause = null) =>
        new($"the handler has not returned within its timeout of {Options.Timeout}", cause);
}

/// <summary>Makes the calls of a transaction: one for all messages, or in a group one for each.</summary>
/// <param name="call">Calls the handler.</param>
/// <param name="execute">Runs a statement in the adapter's transaction, if there is one.</param>
internal delegate Task CallEach(Func<IReadOnlyList<ReceivedMessage>, Task> call, Func<string, Task>? execute = null);

/// <summary>The input of one transaction of a handler.</summary>
internal sealed record Delivery(
    HandfastTransaction Transaction,
    CallEach CallEachAsync,
    Connections Connections,
    CancellationToken Cancellation);
