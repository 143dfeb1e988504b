using System.ComponentModel;

namespace Handfast.Messaging;

/// <summary>A queue, named by its path. The object is cheap, because all share the sessions of the process.</summary>
/// <remarks>Any thread may call it, and no call waits for the thread pool or a synchronization context.</remarks>
public partial class MessageQueue : Component
{
    /// <summary>Stands for no limit in <see cref="MaximumQueueSize"/> and <see cref="MaximumJournalSize"/>.</summary>
    public static readonly long InfiniteQueueSize = uint.MaxValue;

    /// <summary>Makes a receive or a peek wait without a limit.</summary>
    public static readonly TimeSpan InfiniteTimeout = TimeSpan.FromMilliseconds(uint.MaxValue);

    private readonly object gate = new();
    private Reader? reader;
    private volatile int disposals;

    public MessageQueue()
        : this("")
    {
    }

    public MessageQueue(string path)
        : this(path, false)
    {
    }

    public MessageQueue(string path, QueueAccessMode accessMode)
        : this(path, false, false, accessMode)
    {
    }

    public MessageQueue(string path, bool sharedModeDenyReceive)
        : this(path, sharedModeDenyReceive, false)
    {
    }

    public MessageQueue(string path, bool sharedModeDenyReceive, bool enableCache)
        : this(path, sharedModeDenyReceive, enableCache, QueueAccessMode.SendAndReceive)
    {
    }

    public MessageQueue(string path, bool sharedModeDenyReceive, bool enableCache, QueueAccessMode accessMode)
        : this(new QueuePath(path ?? "")) =>
        (DenySharedReceive, AccessMode) = (sharedModeDenyReceive, Arguments.Defined(accessMode, nameof(accessMode)));

    internal MessageQueue(QueuePath location) => Location = location;

    /// <summary>Has no effect, because sessions are always pooled.</summary>
    public static bool EnableConnectionCache { get; set; }

    public QueueAccessMode AccessMode { get; } = QueueAccessMode.SendAndReceive;

    /// <summary>Makes this object the queue's exclusive reader, from its first read until it is closed.</summary>
    public bool DenySharedReceive
    {
        get;
        set
        {
            if (field != value)
            {
                Close();
                field = value;
            }
        }
    }

    public string Path
    {
        get => Location.Text;
        set
        {
            Close();
            Location = new(value ?? "");
        }
    }

    public string MachineName
    {
        get => Path.Length == 0 ? "" : Location.MachineName;
        set => Path = $"{Check.NotNull(value, nameof(value))}\\{QueueName}";
    }

    public string QueueName
    {
        get => Path.Length == 0 ? "" : Location.QueueName;
        set => Path = $"{(Path.Length == 0 ? "." : MachineName)}\\{Check.NotNull(value, nameof(value))}";
    }

    /// <summary>Fails if the path is a path name, and the own server has no such queue.</summary>
    public string FormatName => Path.Length == 0 ? "" : Location.FormatName;

    /// <summary>Writes objects that are not a <see cref="Message"/>, and is cloned for each read message.</summary>
    public IMessageFormatter? Formatter { get => field ??= new XmlMessageFormatter(); set; }

    public DefaultPropertiesToSend DefaultPropertiesToSend { get => field ??= new(); set; }

    public MessagePropertyFilter MessageReadPropertyFilter
    {
        get;
        set => field = Check.NotNull(value, nameof(value));
    } = MessagePropertyFilter.Defaults();

    /// <summary>Calls the callbacks and event handlers, if it is set.</summary>
    public ISynchronizeInvoke? SynchronizingObject { get; set; }

    /// <summary>Whether the queue exists, and the access mode and the user's permissions allow a peek.</summary>
    public bool CanRead => IsAllowed(() => Open(isReceive: false).Probe());

    /// <summary>Whether the queue exists, and the access mode and the user's permissions allow a send.</summary>
    public bool CanWrite => IsAllowed(() =>
    {
        CheckAccess(AccessMode.HasFlag(QueueAccessMode.Send), "send");
        Array.ForEach(Location.Destination.Split(','), name => Machines.CheckSend(HandfastSettings.Own, name));
    });

    public IntPtr ReadHandle => throw Errors.NoHandle();

    public IntPtr WriteHandle => throw Errors.NoHandle();

    internal QueuePath Location { get; private set; }

    /// <summary>Whether the path of another machine's queue stands for the local outgoing queue, as in MSMQ.</summary>
    internal bool IsAdmin => AccessMode is QueueAccessMode.PeekAndAdmin or QueueAccessMode.ReceiveAndAdmin;

    /// <summary>The server of all calls but sends.</summary>
    private Machine Home => IsAdmin ? HandfastSettings.Own : Machine.Of(Location.Name);

    /// <summary>Closes the idle sessions of the process.</summary>
    public static void ClearConnectionCache()
    {
        foreach (var machine in HandfastSettings.Machines.All.Append(HandfastSettings.Own))
        {
            machine.Client.Server.CloseIdle();
        }
    }

    /// <summary>Ends waiting calls with <c>OperationCanceled</c>. A later call opens the queue again.</summary>
    public void Close()
    {
        Reader? open;
        lock (gate)
        {
            (open, reader) = (reader, null);
        }
        open?.Dispose();
        Location.Forget();
    }

    public void Send(object obj) => Send(obj, MessageQueueTransactionType.None);

    public void Send(object obj, MessageQueueTransaction transaction) =>
        Send(obj, null, SharedTransaction.Of(transaction), true);

    public void Send(object obj, MessageQueueTransactionType transactionType) =>
        Send(obj, null, SharedTransaction.Of(transactionType), transactionType != MessageQueueTransactionType.None);

    public void Send(object obj, string label) => Send(obj, label, MessageQueueTransactionType.None);

    public void Send(object obj, string label, MessageQueueTransaction transaction) =>
        Send(obj, Check.NotNull(label, nameof(label)), SharedTransaction.Of(transaction), true);

    public void Send(object obj, string label, MessageQueueTransactionType transactionType) => Send(
        obj,
        Check.NotNull(label, nameof(label)),
        SharedTransaction.Of(transactionType),
        transactionType != MessageQueueTransactionType.None);

    /// <summary>Only closes the queue, as in System.Messaging.</summary>
    protected override void Dispose(bool disposing)
    {
        disposals++;
        if (disposing)
        {
            Close();
        }
        else if (DenySharedReceive)
        {
            Background.Start("close", Close);
        }
        base.Dispose(disposing);
    }

    private static bool IsAllowed(Action probe)
    {
        try
        {
            probe();
            return true;
        }
        catch (MessageQueueException error) when (error.MessageQueueErrorCode is MessageQueueErrorCode.AccessDenied
            or MessageQueueErrorCode.QueueNotFound or MessageQueueErrorCode.QueueDeleted
            or MessageQueueErrorCode.SharingViolation or MessageQueueErrorCode.QueueNotAvailable
            or MessageQueueErrorCode.InsufficientResources or MessageQueueErrorCode.UnsupportedOperation)
        {
            return error.IsRefusal(RefusalCode.QueueFull);
        }
    }

    private void Send(object obj, string? label, SharedTransaction? work, bool isTransactional)
    {
        CheckAccess(AccessMode.HasFlag(QueueAccessMode.Send), "send");
        var content = label is null ? Check.NotNull(obj, nameof(obj)) : obj;
        var message = content as Message ?? DefaultPropertiesToSend.Wrap(content, Formatter!);
        message.Label = label ?? message.Label;
        if (HandlerEnlistment.Current is { } handler)
        {
            handler.Send(work, message.ResponseQueue?.Location.Name, () => Transmit(message, work, isTransactional));
        }
        else
        {
            Transmit(message, work, isTransactional);
        }
    }

    private void Transmit(Message message, SharedTransaction? work, bool isTransactional)
    {
        var from = work?.Coordinator() ?? HandfastSettings.Own;
        var (destination, outgoing) = (from.ToServer(Location.Destination), message.ToOutgoing(from, Location));
        outgoing.AsksForBoundary = isTransactional;
        var options = new SendOptions
        {
            Express = HandfastSettings.AllowExpress && !isTransactional && !message.Recoverable,
        };
        try
        {
            message.SetId(work is null
                ? Errors.Run(() => from.Client.SendAsync(destination, outgoing, options))
                : work.Run(transaction => transaction.SendAsync(destination, outgoing)));
        }
        catch (ArgumentException error)
        {
            throw new MessageQueueException(MessageQueueErrorCode.IllegalPropertyValue, error.Message, error);
        }
        catch (PlatformNotSupportedException error)
        {
            throw new MessageQueueException(MessageQueueErrorCode.UnsupportedOperation, error.Message, error);
        }
    }

    private Reader Open(bool isReceive)
    {
        var allowing = isReceive ? QueueAccessMode.Receive : QueueAccessMode.Receive | QueueAccessMode.Peek;
        lock (gate)
        {
            CheckAccess((AccessMode & allowing) != 0, isReceive ? "receive" : "peek");
            return reader ??= new(this, Home, Location.Name, DenySharedReceive);
        }
    }

    private void CheckAccess(bool isAllowed, string verb)
    {
        if (!isAllowed)
        {
            throw new MessageQueueException(
                MessageQueueErrorCode.AccessDenied, $"cannot {verb}: {Path} has the access mode {AccessMode}");
        }
    }
}
