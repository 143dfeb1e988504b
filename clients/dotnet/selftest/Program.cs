using System.Runtime.InteropServices;
using Handfast.Messaging;

namespace Handfast.SelfTest;

/// <summary>Tests the client on this machine, with the user's own server and database.</summary>
internal static class Program
{
    private const string Usage = """
        usage: handfast-selftest [RESOURCE]
        HANDFAST_SERVER names the server, and HANDFAST_KEY or HANDFAST_KEY_FILE the key.
        RESOURCE is a registered SQL Server database. HANDFAST_SELFTEST_DATABASE has SqlClient's connection string.
        """;

    /// <summary>Returns the exit code.</summary>
    public static int Run(string url, (string Resource, string Settings)? database, TextWriter output)
    {
        output.WriteLine($"{RuntimeInformation.FrameworkDescription} on {RuntimeInformation.OSDescription}");
        var report = new Report(output);
        HandfastSettings.Server = url;
        if (!report.Check("connect", () => MessageQueue.GetMachineId(".")))
        {
            return report.Finish();
        }
        if (url.Split('#') is { Length: 2 } parts)
        {
            report.Check("TLS refuses another fingerprint", () => RefuseFingerprint(parts[0]));
        }
        else
        {
            report.Skip("TLS with a fingerprint", "HANDFAST_SERVER has none");
        }
        QueueChecks.Run(report);
        if (database is var (resource, settings))
        {
            new DatabaseChecks(resource, settings).Run(report);
        }
        else
        {
            report.Skip("scopes with SqlClient", "no RESOURCE was given");
        }
        return report.Finish();
    }

    private static int Main(string[] arguments)
    {
        var url = Environment.GetEnvironmentVariable("HANDFAST_SERVER") ?? "";
        var settings = Environment.GetEnvironmentVariable("HANDFAST_SELFTEST_DATABASE") ?? "";
        if (url.Length == 0 || arguments.Length > 1 || (arguments.Length == 1 && settings.Length == 0)
            || arguments.Any(word => word.FirstOrDefault() is '-' or '/'))
        {
            Console.Error.WriteLine(Usage);
            return arguments.Contains("--help") ? 0 : 2;
        }
        return Run(url, arguments.Length == 1 ? (arguments[0], settings) : null, Console.Out);
    }

    private static void RefuseFingerprint(string address)
    {
        var wrong = new string('0', 64);
        using var client = new HandfastClient($"{address}#sha256:{wrong}", "");
        try
        {
            client.GetManagerIdAsync().GetAwaiter().GetResult();
        }
        catch (RequestException error) when (error.Message.Contains(wrong))
        {
            return;
        }
        throw new InvalidOperationException("the client has accepted the server");
    }
}
