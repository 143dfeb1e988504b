namespace Handfast.Messaging;

/// <summary>Looks for messages by an id. No queue has an index for it, so the time is linear in the backlog.</summary>
internal sealed class Search(
    string description, Func<Browser, IEnumerable<ReceivedMessage>> stored, Func<ReceivedMessage, bool> isWanted)
{
    private const long PauseMin = 250;

    public static Search ById(string id)
    {
        var wanted = MessageId.ToHandfast(Check.NotNull(id, nameof(id)));
        return new(
            $"the id {id}",
            // The server does not search for the ids that messages have brought from MSMQ.
            browser => (MessageId.Manager(wanted) == Guid.Empty ? [] : browser.FindById(wanted))
                .Concat(browser.All(withoutBodies: true)),
            message => MessageId.ToHandfast(Message.IdOf(message)) == wanted);
    }

    public static Search ByCorrelationId(string correlationId)
    {
        var wanted = MessageId.ToHandfast(Check.NotNull(correlationId, nameof(correlationId)));
        return new(
            $"the correlation id {correlationId}",
            browser => wanted.Length == 0 ? browser.All(withoutBodies: true) : browser.FindByCorrelationId(wanted),
            message => Bytes.Text(message.CorrelationId) == wanted);
    }

    public static Search ByLookupId(MessageLookupAction action, long lookupId)
    {
        Arguments.Defined(action, nameof(action));
        return new($"the lookup id {lookupId} ({action})", Candidates, _ => true);

        // If another reader takes a message first, the next one in the same direction is tried.
        IEnumerable<ReceivedMessage> Candidates(Browser browser)
        {
            var message = action switch
            {
                MessageLookupAction.First => browser.Next(null),
                MessageLookupAction.Last => browser.Previous(Browser.End),
                MessageLookupAction.Next => browser.Next(lookupId),
                MessageLookupAction.Previous => browser.Previous(lookupId),
                _ => browser.At(lookupId),
            };
            while (message is not null)
            {
                yield return message;
                message = action switch
                {
                    MessageLookupAction.First or MessageLookupAction.Next => browser.Next(Browser.LookupIdOf(message)),
                    MessageLookupAction.Current => null,
                    _ => browser.Previous(Browser.LookupIdOf(message)),
                };
            }
        }
    }

    /// <summary>Yields matches, which may lack their bodies, until the deadline.</summary>
    /// <remarks>
    /// A waiting peek shows new messages at the end of the queue at once. Those with a higher priority, and those
    /// that a rollback returns, are found by the next search. Searching takes a fifth of the time at most.
    /// </remarks>
    public IEnumerable<ReceivedMessage> Matches(Browser browser, Deadline deadline)
    {
        while (true)
        {
            var (began, isLast) = (Clock.Now, deadline.HasPassed);
            var end = isLast ? null : browser.Previous(Browser.End, withoutBody: true);
            foreach (var message in stored(browser).Where(isWanted))
            {
                yield return message;
            }
            if (isLast)
            {
                yield break;
            }
            var pause = deadline.Within(Math.Max(PauseMin, 4 * (Clock.Now - began)));
            while (!pause.HasPassed && browser.Next(end is null ? null : Browser.LookupIdOf(end), pause) is { } next)
            {
                end = next;
                if (isWanted(next))
                {
                    yield return next;
                }
            }
        }
    }

    public override string ToString() => description;
}
