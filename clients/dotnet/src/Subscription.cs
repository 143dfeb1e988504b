namespace Handfast;

/// <summary>The subscription of a queue to a topic.</summary>
/// <param name="Topic">The topic.</param>
/// <param name="Queue">The queue that gets the copies.</param>
/// <param name="Filters">Alternatives, each of which lists conditions that must all hold.</param>
/// <param name="User">The user who has subscribed, or an empty string for the local administrator.</param>
/// <param name="State">"active", "suspended" or "remote".</param>
public sealed record Subscription(
    string Topic, string Queue, IReadOnlyList<IReadOnlyList<string>> Filters, string User, string State)
{
    internal static Proto Subscribe(string topic, string queue, IEnumerable<string>? conditions) => new Proto()
        .Text(Wire.Subscribe.Topic, QueueNames.One(topic)).Text(Wire.Subscribe.Queue, QueueNames.One(queue))
        .Texts(Wire.Subscribe.Conditions, Checked(conditions));

    internal static Proto Unsubscribe(string topic, string queue, IEnumerable<string>? conditions) => new Proto()
        .Text(Wire.Unsubscribe.Topic, QueueNames.One(topic)).Text(Wire.Unsubscribe.Queue, QueueNames.One(queue))
        .Texts(Wire.Unsubscribe.Conditions, Checked(conditions));

    internal static async Task<IReadOnlyList<Subscription>> ListAsync(Session session, string queue)
    {
        List<Subscription> found = [];
        long after = 0;
        do
        {
            var request = new Proto()
                .Text(Wire.ListSubscriptions.Queue, queue).Number(Wire.ListSubscriptions.After, after);
            var page = await session.AskAsync(Ask.ListSubscriptions, request).ConfigureAwait(false);
            found.AddRange(page.Messages(Wire.Subscriptions.SubscriptionsField).Select(each => new Subscription(
                each.Text(Wire.Subscription.Topic),
                each.Text(Wire.Subscription.Queue),
                each.Messages(Wire.Subscription.Filters).ConvertAll(filter => filter.Texts(Wire.Filter.Conditions)),
                each.Text(Wire.Subscription.User),
                each.Text(Wire.Subscription.State))));
            after = page.Number(Wire.Subscriptions.Next);
        }
        while (after != 0);
        return found;
    }

    private static IEnumerable<string> Checked(IEnumerable<string>? conditions) =>
        (conditions ?? []).Select(condition => Check.NotNull(condition, nameof(condition)));
}
