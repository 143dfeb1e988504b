using System.Text.RegularExpressions;

namespace Handfast;

/// <summary>What a session authenticates with.</summary>
/// <param name="key">No key is an empty string.</param>
/// <param name="isFromFile">The key is that of <c>HANDFAST_KEY_FILE</c>.</param>
internal sealed class Credential(string key, bool isFromFile)
{
    public string Key { get; } = key;

    public bool Renews { get; } = isFromFile && Secrets.IsToken(key);

    /// <summary>The lines for the head of an HTTP request.</summary>
    public string Headers =>
        (Key.Length > 0 ? $"Authorization: Bearer {Key}\r\n" : "") + (Renews ? "handfast-renews: 1\r\n" : "");
}

/// <summary>
/// Reads keys from the environment and from files, such as systemd's credentials and the secrets of containers.
/// </summary>
internal static class Secrets
{
    /// <summary>The bits of a file's mode that give its group and other users any access.</summary>
    public const int GroupAndOthers = 0b000_111_111;

    private const int OthersWrite = 0b000_000_010;

    /// <summary>Returns null for a variable that is not set, or is blank.</summary>
    public static string? Variable(string name) =>
        Environment.GetEnvironmentVariable(name)?.Trim() is { Length: > 0 } value ? value : null;

    public static bool IsKey(string text) => text.All(each => each is >= '!' and <= '~');

    /// <summary>Returns whether the text has the form of an identity provider's token.</summary>
    public static bool IsToken(string text) => Regex.IsMatch(text, @"^e[\w-]+\.[\w-]+\.[\w-]+\z");

    /// <summary>Returns the Unix mode of a file. It is 0 on Windows, and netstandard2.0 has no API for it.</summary>
    public static int Mode(string file) =>
#if NET
        OperatingSystem.IsWindows() ? 0 : (int)File.GetUnixFileMode(file);
#else
        0;
#endif

    /// <summary>The secrets of containers are readable by all, so that is no fault.</summary>
    public static string Read(string file)
    {
        string text;
        try
        {
            text = (Mode(file) & OthersWrite) == 0
                ? File.ReadAllText(file).Trim()
                : throw new ArgumentException($"other users can write {file}; run: chmod o-w {file}");
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            throw new ArgumentException($"{file} cannot be read: {error.Message}", error);
        }
        return text.Length > 0 ? text : throw new ArgumentException($"{file} is empty");
    }

    /// <summary>Returns the key that <c>HANDFAST_KEY_FILE</c> has now.</summary>
    public static string AccessKey()
    {
        var file = Variable("HANDFAST_KEY_FILE") ?? "";
        if (Variable("HANDFAST_KEY") is not null)
        {
            throw Refused("both HANDFAST_KEY and HANDFAST_KEY_FILE are set; unset one of them");
        }
        if ((file.StartsWith("hfk_", StringComparison.Ordinal) || IsToken(file)) && !File.Exists(file))
        {
            throw Refused("HANDFAST_KEY_FILE has a key, and not the path of a file; use HANDFAST_KEY");
        }
        try
        {
            var key = Read(file);
            return IsKey(key)
                ? key
                : throw new ArgumentException($"{file} has a space or another character that no key has");
        }
        catch (ArgumentException error)
        {
            throw Refused($"HANDFAST_KEY_FILE: {error.Message}");
        }
    }

    /// <summary>The same, or <paramref name="earlier"/> while the file is missing or half written.</summary>
    public static string AccessKeyOr(string? earlier)
    {
        try
        {
            return AccessKey();
        }
        catch (RefusedException) when (earlier is not null)
        {
            return earlier;
        }
    }

    private static RefusedException Refused(string text) => new(RefusalCode.AccessDenied, text);
}
