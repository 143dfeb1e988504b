namespace Handfast.Messaging;

/// <summary>A path as the program has given it, and its parts. It is checked when it is first used.</summary>
internal sealed class QueuePath(string text)
{
    private const StringComparison AnyCase = StringComparison.OrdinalIgnoreCase;
    private const string Private = @"private$\";
    private const string LabelPrefix = "Label:";
    private const string JournalSuffix = "+journal";
    private const string DeadLetters = "dead-letter";

    private List<string>? names;
    private QueuePath? labelled;
    private bool isKnownToExist;

    public string Text => text;

    /// <summary>Handfast's name of the queue, for the calls that take no list.</summary>
    public string Name => Names.Count == 1
        ? Names[0]
        : throw new MessageQueueException(
            MessageQueueErrorCode.UnsupportedFormatNameOperation,
            $"cannot use the name '{text}': it is a list of {Names.Count} queues, and this call takes one queue");

    /// <summary>Handfast's name of the queue or the list.</summary>
    public string Destination => string.Join(",", Names);

    /// <summary>Null if the path names no single queue.</summary>
    public string? NameIfValid
    {
        get
        {
            try
            {
                return Name;
            }
            catch (Exception error) when (error is MessageQueueException or InvalidOperationException)
            {
                return null;
            }
        }
    }

    /// <summary>Whether the path has the form <c>machine\queue</c>, with which MSMQ names a public queue.</summary>
    public bool IsPublic => IsPathName && !QueueName.StartsWith(Private, AnyCase);

    public bool IsLabel => text.StartsWith(LabelPrefix, AnyCase);

    public string MachineName => IsLabel
        ? Labelled.MachineName
        : IsPathName ? text.Substring(0, text.IndexOf('\\')) : Split(Name).Remote ?? Machines.OwnName;

    public string QueueName => IsLabel
        ? Labelled.QueueName
        : IsPathName ? text.Substring(text.IndexOf('\\') + 1) : OnItsMachine(Name);

    /// <summary>Names the own server as its other clients know it, because programs pass format names on.</summary>
    public string FormatName
    {
        get
        {
            if (IsPathName && Split(Name).Remote is null)
            {
                CheckExists();
            }
            return string.Join(",", Names.Select(FormatNameOf));
        }
    }

    private bool IsFormatName =>
        text.StartsWith("FormatName:", AnyCase) || text.StartsWith("DIRECT=", AnyCase) || text.Contains(",");

    private bool IsPathName => !IsLabel && !IsFormatName && text.Contains("\\");

    private List<string> Names => IsLabel ? Labelled.Names : names ??= Translate();

    private QueuePath Labelled => labelled ??= FindByLabel() ?? throw new InvalidOperationException(
        $"'{text}' names no public queue that the user may see; set the Label of a queue with the path .\\NAME");

    /// <summary>The path of a queue that the server has named.</summary>
    public static QueuePath Of(string name) => new("FormatName:" + FormatNameOf(name)) { names = [name] };

    public static QueuePath OfPublic(string name, string? remote) =>
        new($"{remote ?? Machines.OwnName}\\{name}") { names = [remote is null ? name : $"{name}@{remote}"] };

    /// <summary>Splits <c>QUEUE@REMOTE</c>. A journal's suffix stays with the queue.</summary>
    public static (string Queue, string? Remote) Split(string name)
    {
        var suffix = name.EndsWith(JournalSuffix, AnyCase) ? JournalSuffix : "";
        var whole = name.Substring(0, name.Length - suffix.Length);
        var at = whole.LastIndexOf('@');
        return at < 0 ? (name, null) : (whole.Substring(0, at) + suffix, whole.Substring(at + 1));
    }

    /// <summary>The reverse of <see cref="Split"/>.</summary>
    public static string At(string queue, string remote) => queue.Insert(Whole(queue).Length, "@" + remote);

    /// <summary>The name of the queue that owns a journal, or else the name itself.</summary>
    public static string Whole(string name) =>
        name.EndsWith(JournalSuffix, AnyCase) ? name.Substring(0, name.Length - JournalSuffix.Length) : name;

    /// <summary>Returns null if no public queue has the label.</summary>
    public QueuePath? FindByLabel()
    {
        var found = MessageQueue.GetPublicQueuesByLabel(text.Substring(LabelPrefix.Length));
        return found.Length <= 1
            ? found.FirstOrDefault()?.Location
            : throw new InvalidOperationException($"'{text}' names {found.Length} queues; give each its own label");
    }

    /// <summary>Asks the server until the queue has been found once.</summary>
    public void CheckExists()
    {
        if (!isKnownToExist
            && Names.Find(name => Machines.Resolve(Machine.Of(name), Whole(name)) is null) is { } missing)
        {
            var problem = $"there is no queue {missing}, or the user has no permission on it";
            throw new MessageQueueException(MessageQueueErrorCode.QueueNotFound, problem);
        }
        isKnownToExist = true;
    }

    /// <summary>Drops what the server has said about the path.</summary>
    public void Forget() => (labelled, isKnownToExist) = (null, false);

    private static string FormatNameOf(string name) =>
        $"DIRECT=OS:{Split(name).Remote ?? Machines.OwnName}\\{OnItsMachine(name)}";

    private static string OnItsMachine(string name) => Split(name).Queue switch
    {
        DeadLetters => "SYSTEM$;DEADLETTER",
        var queue when Whole(queue) != queue => $"{Private}{Whole(queue)};JOURNAL",
        var queue => Private + queue,
    };

    private List<string> Translate()
    {
        if (text.Length == 0)
        {
            throw new MessageQueueException(MessageQueueErrorCode.IllegalQueuePathName, "the queue has no Path");
        }
        try
        {
            return QueueNames.Translate(text);
        }
        catch (QueueNameException error)
        {
            var code = error.Reason is "directory" or "no-such-queue" or "subqueue" or "read-only"
                ? MessageQueueErrorCode.UnsupportedFormatNameOperation
                : IsFormatName ? MessageQueueErrorCode.IllegalFormatName : MessageQueueErrorCode.IllegalQueuePathName;
            throw new MessageQueueException(code, error.Message, error);
        }
    }
}
