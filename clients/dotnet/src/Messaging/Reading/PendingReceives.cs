namespace Handfast.Messaging;

/// <summary>Lets the waiting calls of <c>BeginReceive</c> take their messages in the order of the calls.</summary>
internal sealed class PendingReceives
{
    private readonly LinkedList<Deadline> waiting = new();

    public bool IsEmpty
    {
        get
        {
            lock (waiting)
            {
                return waiting.Count == 0;
            }
        }
    }

    public LinkedListNode<Deadline> Add(Deadline deadline)
    {
        lock (waiting)
        {
            return waiting.AddLast(deadline);
        }
    }

    /// <summary>Returns when the earlier calls have been removed, or the call's deadline has passed.</summary>
    public void AwaitTurn(LinkedListNode<Deadline> call)
    {
        lock (waiting)
        {
            while (call.Previous is not null && !call.Value.HasPassed)
            {
                Monitor.Wait(waiting, (int)Math.Min(call.Value.Left.TotalMilliseconds, int.MaxValue));
            }
        }
    }

    /// <summary>May be called again.</summary>
    public void Remove(LinkedListNode<Deadline> call)
    {
        lock (waiting)
        {
            call.List?.Remove(call);
            Monitor.PulseAll(waiting);
        }
    }
}
