namespace Handfast.Messaging;

// Creating, finding and deleting queues, and their permissions.
public partial class MessageQueue
{
    private const string PublicSetting = "public";

    /// <summary>Creates a queue, and publishes it if its path has the form <c>machine\queue</c>.</summary>
    public static MessageQueue Create(string path)
    {
        var location = Checked(path);
        if (location.IsLabel)
        {
            throw new ArgumentException(@"a label names no new queue; create .\NAME, and set its Label", nameof(path));
        }
        var settings = new Dictionary<string, string>();
        if (location.IsPublic)
        {
            settings[PublicSetting] = "true";
        }
        Machine.Of(location.Name).Ask(location.Name, (client, queue) => client.CreateQueueAsync(queue, settings));
        return new(location);
    }

    /// <summary>Creates the same kind of queue for either value.</summary>
    public static MessageQueue Create(string path, bool transactional) => Create(path);

    /// <summary>Is false also for a queue on which the user has no permission at all.</summary>
    /// <remarks>Each private queue of a remote without an entry in the settings counts as existing.</remarks>
    public static bool Exists(string path)
    {
        var location = Checked(path);
        if (location.IsLabel)
        {
            return location.FindByLabel() is not null;
        }
        var home = Machine.Of(location.Name);
        return home.Remote is null && location.IsPublic && Machines.IsOnOtherMachine(location)
            ? Machines.Find(location) is not null
            : Machines.Resolve(home, QueuePath.Whole(location.Name)) is not null;
    }

    /// <summary>Deletes a queue, and discards its messages and its journal.</summary>
    public static void Delete(string path)
    {
        var name = Checked(path).Name;
        OutgoingQueues.CheckIsNone(Machine.Of(name), name);
        Machine.Of(name).Ask(name, (client, queue) => client.DeleteQueueAsync(queue, discard: true));
    }

    /// <summary>Lists the queues of a machine that are neither public nor temporary.</summary>
    public static MessageQueue[] GetPrivateQueuesByMachine(string machineName)
    {
        var machine = Machines.Named(machineName) ?? throw Errors.Unsupported(
            $"only {machineName} knows its private queues; add it to HandfastSettings.Machines");
        var names = QueuesOf(machine).Where(queue => !IsPublic(queue)).Select(queue => machine.FromServer(queue.Name));
        return [.. names.Select(name => new MessageQueue(QueuePath.Of(name)))];
    }

    public static MessageQueue[] GetPublicQueues() => GetPublicQueues(new MessageQueueCriteria());

    public static MessageQueue[] GetPublicQueuesByCategory(Guid category) =>
        GetPublicQueues(new MessageQueueCriteria { Category = category });

    public static MessageQueue[] GetPublicQueuesByLabel(string label) =>
        GetPublicQueues(new MessageQueueCriteria { Label = label });

    public static MessageQueue[] GetPublicQueuesByMachine(string machineName) =>
        GetPublicQueues(new MessageQueueCriteria { MachineName = machineName });

    /// <summary>Lists the public queues of the own server, and of the other machines of its directory.</summary>
    public static MessageQueue[] GetPublicQueues(MessageQueueCriteria? criteria)
    {
        criteria ??= new();
        var machine = criteria.Machine;
        var remote = machine is null ? null : Machines.RemoteOf(machine);
        var own = remote is null ? QueuesOf(HandfastSettings.Own) : [];
        var found = own
            .Where(IsPublic)
            .Where(queue => criteria.Admits(Setting(queue, "label") ?? "", CategoryOf(Setting(queue, "type"))))
            .Where(queue => criteria.Admits(queue.CreatedAt.UtcDateTime, queue.ModifiedAt.UtcDateTime))
            .Select(queue => QueuePath.OfPublic(queue.Name, null))
            .ToList();
        if (machine is null || remote is not null)
        {
            var manager = GetMachineId(".");
            var others = Machines.PublicQueues(remote, "")
                .Where(queue => queue.ManagerId != manager && criteria.Admits(queue.Label, CategoryOf(queue.Type)))
                .Select(queue => QueuePath.OfPublic(queue.Name, queue.Machine))
                .ToList();
            if (criteria.HasTimes && others.Count > 0)
            {
                throw Errors.Unsupported("the directory has no times of queues; set MachineName to \".\"");
            }
            found.AddRange(others);
        }
        return [.. found.Select(location => new MessageQueue(location))];
    }

    public static MessageQueueEnumerator GetMessageQueueEnumerator() => new(new MessageQueueCriteria());

    public static MessageQueueEnumerator GetMessageQueueEnumerator(MessageQueueCriteria? criteria) =>
        new(criteria ?? new());

    /// <summary>The queue manager's id of the own server, or of a machine of its directory or the settings.</summary>
    public static Guid GetMachineId(string machineName) => Machines.IdOf(machineName);

    public static SecurityContext GetSecurityContext() => new(HandfastSettings.SigningKey);

    public void Purge()
    {
        CheckAccess(AccessMode.HasFlag(QueueAccessMode.Receive), "purge");
        if (!IsAdmin)
        {
            OutgoingQueues.CheckIsNone(Home, Location.Name);
        }
        Home.Ask(Location.Name, (client, queue) => client.PurgeQueueAsync(queue));
    }

    public void SetPermissions(string user, MessageQueueAccessRights rights) =>
        SetPermissions(user, rights, AccessControlEntryType.Allow);

    public void SetPermissions(string user, MessageQueueAccessRights rights, AccessControlEntryType entryType) =>
        SetPermissions(new MessageQueueAccessControlEntry(new(Check.NotNull(user, nameof(user))), rights, entryType));

    public void SetPermissions(MessageQueueAccessControlEntry ace) =>
        Permissions.Change(Home, Location.Name, [Check.NotNull(ace, nameof(ace))]);

    public void SetPermissions(AccessControlList dacl) =>
        Permissions.Change(Home, Location.Name, [.. Check.NotNull(dacl, nameof(dacl)).Cast<AccessControlEntry>()]);

    /// <summary>Leaves permissions to the queue's owner and the administrators alone.</summary>
    public void ResetPermissions() => Permissions.Reset(Home, Location.Name);

    private static QueuePath Checked(string path) => Check.NotNull(path, nameof(path)).Length > 0
        ? new(path)
        : throw new ArgumentException("the path is empty", nameof(path));

    private static bool IsPublic(QueueInfo queue) => queue.Settings.ContainsKey(PublicSetting);

    private static List<QueueInfo> QueuesOf(Machine machine) =>
    [
        .. Errors.Run(() => machine.Client.GetQueuesAsync())
            .Where(queue => queue.Name != "dead-letter" && !queue.IsTemporary && !queue.Name.Contains("@")),
    ];
}
