using System.ComponentModel;
using System.Diagnostics;

namespace Handfast.Testing;

/// <summary>A server on a free loopback port, with its data in a temporary directory.</summary>
internal sealed class ServerProcess : IDisposable
{
    private static readonly TimeSpan StartedWithin = TimeSpan.FromSeconds(60);

    private readonly DirectoryInfo data = Directory.CreateTempSubdirectory("handfast-test-");
    private Process? process;

    private ServerProcess() => AppDomain.CurrentDomain.ProcessExit += DisposeAtExit;

    public string Url { get; private set; } = "";

    public static async Task<ServerProcess> StartAsync()
    {
        var (server, program) = (new ServerProcess(), Secrets.Variable("HANDFAST_PROGRAM") ?? "handfast");
        try
        {
            var started = server.process = Process.Start(server.Command(program))!;
            // The server would block at a full pipe.
            var log = started.StandardError.ReadToEndAsync();
            var line = await started.StandardOutput.ReadLineAsync().WaitAsync(StartedWithin).ConfigureAwait(false);
            server.Url = line?.Split(' ') is ["listening", "on", var url, ..]
                ? url
                : throw new IOException(line ?? await log.WaitAsync(StartedWithin).ConfigureAwait(false));
            return server;
        }
        catch (Exception error) when (error is Win32Exception or IOException or TimeoutException)
        {
            server.Dispose();
            throw new HandfastException(
                $"{program} does not start: {error.Message.Trim()}; name the server's program in HANDFAST_PROGRAM, "
                + "or the URL of a `handfast serve --for-tests` in HANDFAST_TEST_SERVER",
                isRetryable: false,
                error);
        }
    }

    public void Dispose()
    {
        AppDomain.CurrentDomain.ProcessExit -= DisposeAtExit;
        process?.Kill();
        process?.WaitForExit();
        process?.Dispose();
        data.Delete(recursive: true);
    }

    /// <summary>Whether a variable configures the developer's own server, as a cluster to join does.</summary>
    private static bool IsServerSetting(string name) => name.StartsWith("HANDFAST_", StringComparison.Ordinal)
        && !name.StartsWith("HANDFAST_PASSWORD_", StringComparison.Ordinal);

    private ProcessStartInfo Command(string program)
    {
        string[] arguments = ["serve", "--data", data.FullName, "--listen", "127.0.0.1:0", "--reserve", "256MiB"];
        var command = new ProcessStartInfo(program, arguments)
        {
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        foreach (var name in command.Environment.Keys.Where(IsServerSetting).ToList())
        {
            command.Environment.Remove(name);
        }
        command.Environment["HANDFAST_FOR_TESTS"] = "true";
        return command;
    }

    private void DisposeAtExit(object? sender, EventArgs arguments) => Dispose();
}
