using System.Data;

namespace Handfast;

/// <summary>Checks of arguments that several calls share.</summary>
internal static class Check
{
    /// <summary>The server's limit for the messages of one send, receive or peek.</summary>
    public const int MessagesMax = 1_000;

    public const int KeyBytesMax = 128;

    public static T NotNull<T>(T? value, string name)
        where T : class => value ?? throw new ArgumentNullException(name);

    public static int Count(int max) => max is >= 1 and <= MessagesMax
        ? max
        : throw new ArgumentOutOfRangeException(
            nameof(max), $"max must be from 1 to {MessagesMax} messages, not {max}");

    /// <summary>Returns the level as SQL writes it.</summary>
    public static string Isolation(IsolationLevel isolation) => isolation switch
    {
        IsolationLevel.ReadCommitted => "READ COMMITTED",
        IsolationLevel.RepeatableRead => "REPEATABLE READ",
        IsolationLevel.Serializable => "SERIALIZABLE",
        _ => throw new ArgumentOutOfRangeException(
            nameof(isolation), $"use ReadCommitted, RepeatableRead or Serializable, not {isolation}"),
    };

    /// <summary>On the wire, an empty selector would match every message.</summary>
    public static string Selector(string selector) => NotNull(selector, nameof(selector)).Trim().Length > 0
        ? selector
        : throw new ArgumentException("a selector must not be empty", nameof(selector));

    public static byte[] Key(byte[] key) => key.Length is >= 1 and <= KeyBytesMax
        ? key
        : throw new ArgumentException($"a key must have 1 to {KeyBytesMax} bytes, not {key.Length}");
}
