using System.Collections.Concurrent;
using System.Diagnostics;

namespace Handfast;

/// <summary>Reports a call that works, but probably not as the program intends.</summary>
internal static class Warning
{
    private static readonly ConcurrentDictionary<string, bool> Given = new();

    /// <summary>Writes to <see cref="Trace"/>, and to standard error if that has only its default listener.</summary>
    public static void Once(string text)
    {
        if (!Given.TryAdd(text, true))
        {
            return;
        }
        Trace.TraceWarning("Handfast: {0}", text);
        // Only a debugger shows the output of that listener.
        if (Trace.Listeners is { Count: 1 } listeners && listeners[0] is DefaultTraceListener)
        {
            Console.Error.WriteLine($"Handfast: {text}");
        }
    }
}
