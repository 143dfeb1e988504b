using System.Collections.Concurrent;

namespace Handfast.Messaging;

/// <summary>The servers of the other machines whose queues the program reads. Any thread may use it.</summary>
public sealed class MachineAddresses
{
    private readonly ConcurrentDictionary<string, Machine> byRemote = new(StringComparer.OrdinalIgnoreCase);

    internal MachineAddresses()
    {
    }

    internal IEnumerable<Machine> All => byRemote.Values;

    /// <summary>The URL of a machine's server, and the key of a user there. Null stands for no entry.</summary>
    /// <remarks>A null key means none, so that another server never gets <c>HANDFAST_KEY</c> by default.</remarks>
    /// <param name="machineName">The machine as paths name it, in any case.</param>
    /// <exception cref="ArgumentException">The name, the URL or the key is malformed.</exception>
    public (string Url, string? Key)? this[string machineName]
    {
        get => Find(RemoteOf(machineName)) is { } machine ? (machine.Url!, machine.Key) : null;
        set
        {
            var remote = RemoteOf(machineName);
            var earlier = Find(remote);
            if (value is not var (url, key))
            {
                byRemote.TryRemove(remote, out _);
            }
            else
            {
                byRemote[remote] = new(remote, Check.NotNull(url, nameof(value)), key ?? "");
            }
            earlier?.Client.Server.CloseIdle();
        }
    }

    internal Machine? Find(string? remote) =>
        remote is not null && byRemote.TryGetValue(remote, out var machine) ? machine : null;

    private static string RemoteOf(string machineName) => Check.NotNull(machineName, nameof(machineName)) == "."
        ? throw new ArgumentException("the own server has no entry; set HandfastSettings.Server", nameof(machineName))
        : QueueNames.RemoteName(machineName)
            ?? throw new ArgumentException($"'{machineName}' is not the name of a machine", nameof(machineName));
}
