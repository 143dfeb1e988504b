namespace Handfast.Messaging;

/// <summary>What MSMQ takes from its machine and its user. The settings hold for the whole process.</summary>
public static class HandfastSettings
{
    private static readonly object Gate = new();
    private static Machine? own;
    private static TypeList? binaryTypes;

    /// <summary>The URL of the server. Null stands for <c>HANDFAST_SERVER</c>.</summary>
    public static string? Server
    {
        get;
        set
        {
            lock (Gate)
            {
                (field, own) = (value, null);
            }
        }
    }

    /// <summary>The key of the user. Null stands for <c>HANDFAST_KEY</c> or <c>HANDFAST_KEY_FILE</c>.</summary>
    public static string? Key
    {
        get;
        set
        {
            lock (Gate)
            {
                (field, own) = (value, null);
            }
        }
    }

    /// <summary>The other machines whose queues the program reads: <c>Machines["berlin"] = (url, key)</c>.</summary>
    public static MachineAddresses Machines { get; } = new();

    /// <summary>The key that signs messages with <see cref="Message.UseAuthentication"/>.</summary>
    public static PrivateKey? SigningKey { get; set; }

    /// <summary>The keys that decrypt messages.</summary>
    public static IReadOnlyList<PrivateKey> DecryptionKeys
    {
        get;
        set => field = Check.NotNull(value, nameof(value));
    } = [];

    /// <summary>The path of the queue that gets the reports for <see cref="Message.UseTracing"/>.</summary>
    public static string? ReportQueue { get; set; }

    /// <summary>
    /// Whether a message that is neither <see cref="Message.Recoverable"/> nor sent in a transaction is an express
    /// message, which a crash of the server can lose. By default all messages are durable.
    /// </summary>
    public static bool AllowExpress { get; set; }

    /// <summary>
    /// The plain <c>[Serializable]</c> types that <see cref="BinaryMessageFormatter"/> may create when it reads a body.
    /// The declared types of their fields need no entry.
    /// </summary>
    /// <exception cref="System.Runtime.Serialization.SerializationException">One of them is not plain.</exception>
    public static IReadOnlyList<Type> BinaryTypes
    {
        get => binaryTypes?.Listed ?? [];
        set => binaryTypes =
            new([.. Check.NotNull(value, nameof(value)).Select(type => Check.NotNull(type, nameof(value)))]);
    }

    internal static TypeList BinaryTypeList => LazyInitializer.EnsureInitialized(ref binaryTypes, () => new([]));

    internal static HandfastClient Client => Own.Client;

    /// <summary>The own server, whose sessions its queues share. Transactions keep the one they began with.</summary>
    internal static Machine Own
    {
        get
        {
            lock (Gate)
            {
                return own ??= new(null, Server, Key);
            }
        }
    }
}
