namespace Handfast.Messaging;

/// <summary>Applies access control entries as grants, whose bits are the same.</summary>
internal static class Permissions
{
    private const MessageQueueAccessRights All = MessageQueueAccessRights.FullControl;
    private const string Administrators = "administrators";

    /// <summary>Changes nothing if an entry is not supported.</summary>
    public static void Change(Machine home, string queue, IReadOnlyList<AccessControlEntry> entries)
    {
        var grants = entries.Select(GrantOf).ToList();
        foreach (var (account, give, take) in grants)
        {
            if (!UsersOf(account).Any(user => TryGrant(home, queue, user, give, take)))
            {
                Warning.Once($"SetPermissions has no effect for {account}: the server has no such user or group");
            }
        }
    }

    public static void Reset(Machine home, string queue)
    {
        var server = home.Client.Server;
        var show = new Proto().Text(Wire.ShowRights.Queue, home.ToServer(queue));
        var lines = Errors.Run(() => server.AskAsync(Ask.ShowRights, show, default)).Messages(Wire.RightsLines.Lines);
        foreach (var line in lines)
        {
            var isOwner = line.Flag(Wire.RightsLine.IsOwner);
            TryGrant(home, queue, line.Text(Wire.RightsLine.Name), give: isOwner ? All : 0, take: isOwner ? 0 : All);
        }
    }

    private static (string Account, MessageQueueAccessRights Give, MessageQueueAccessRights Take) GrantOf(
        AccessControlEntry entry)
    {
        var account = entry.Trustee?.Name ?? throw new InvalidOperationException("an entry has no trustee with a name");
        return entry.EntryType switch
        {
            AccessControlEntryType.Allow => (account, entry.Rights, 0),
            AccessControlEntryType.Set => (account, entry.Rights, All & ~entry.Rights),
            AccessControlEntryType.Revoke => (account, 0, All),
            _ => throw Errors.Unsupported(
                $"Handfast cannot deny a permission to {account}; revoke it from the user and from the user's groups"),
        };
    }

    /// <summary>The names to try for an account of Windows: the whole one, and then the one without a domain.</summary>
    private static IEnumerable<string> UsersOf(string account) => account.ToUpperInvariant() switch
    {
        "EVERYONE" or "AUTHENTICATED USERS" or @"NT AUTHORITY\AUTHENTICATED USERS" => ["everyone"],
        "ADMINISTRATORS" or @"BUILTIN\ADMINISTRATORS" => [Administrators],
        _ => new[] { account, account.Substring(account.LastIndexOf('\\') + 1) }
            .Where(name => name.Length > 0)
            .Distinct(),
    };

    /// <summary>Returns false if the server has no such user or group.</summary>
    private static bool TryGrant(
        Machine home, string queue, string user, MessageQueueAccessRights give, MessageQueueAccessRights take)
    {
        // The administrators have all permissions, and the server takes no grant for them.
        if (user == Administrators && take == 0)
        {
            return true;
        }
        var grant = new Proto().Text(Wire.Grant.Queue, home.ToServer(queue)).Text(Wire.Grant.To, user)
            .Number(Wire.Grant.Give, (int)give).Number(Wire.Grant.Take, (int)take);
        try
        {
            var server = home.Client.Server;
            Errors.Run(
                () => server.AskAsync(Ask.ChangeAccess, new Proto().Message(Wire.ChangeAccess.Grant, grant), default));
            return true;
        }
        catch (MessageQueueException error) when (error.IsRefusal(RefusalCode.NotFound))
        {
            return false;
        }
    }
}
