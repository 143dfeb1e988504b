using System.Diagnostics;

namespace Handfast.Tests;

/// <summary>A private server of the program in <c>HANDFAST_PROGRAM</c>, with a client for it.</summary>
internal sealed class TestServer : IDisposable
{
    private static readonly Lazy<TestServer> SharedServer = new(() => new());

    private readonly Process process;

    public TestServer(params string[] flags)
    {
        Directory = System.IO.Directory.CreateTempSubdirectory("handfast-dotnet-").FullName;
        process = StartProgram(["serve", "--data", $"{Directory}/data", "--listen", "127.0.0.1:0", .. flags]);
        var log = ReadAllAsync(process.StandardError);
        // The line is "listening on URL ...".
        Url = process.StandardOutput.ReadLine()?.Split(' ')[2] ?? throw new InvalidOperationException(log.Result);
        Client = new(Url, "");
    }

    /// <summary>The server of all tests that do not disturb it.</summary>
    public static TestServer Shared => SharedServer.Value;

    public static string Program => Environment.GetEnvironmentVariable("HANDFAST_PROGRAM")
        ?? throw new InvalidOperationException("set HANDFAST_PROGRAM to the server's path");

    public string Url { get; }

    public HandfastClient Client { get; }

    /// <summary>A directory that is deleted with the server. The program finds its <c>odbc.ini</c> there.</summary>
    public string Directory { get; }

    public static void StopShared()
    {
        if (SharedServer.IsValueCreated)
        {
            Shared.Dispose();
        }
    }

    /// <summary>Runs a command of the program, and returns its output.</summary>
    public string Run(params string[] arguments) => Output(StartProgram(["--server", Url, .. arguments]));

    /// <summary>Sends the server a signal, such as <c>STOP</c>.</summary>
    public void Signal(string name) => Output(Start("sh", ["-c", $"kill -{name} {process.Id}"]));

    /// <summary>Creates a queue with these messages, and returns its name.</summary>
    public string NewQueue(params string[] bodies)
    {
        var name = $"q-{Guid.NewGuid():N}";
        Blocking.Run(() => Client.CreateQueueAsync(name));
        Array.ForEach(bodies, body => Blocking.Run(() => Client.SendAsync(name, body)));
        return name;
    }

    /// <summary>Returns the first messages of a queue, once none is locked.</summary>
    public async Task<IReadOnlyList<ReceivedMessage>> MessagesAsync(string queue)
    {
        await Assert.EventuallyAsync(async () => await Client.GetQueueAsync(queue) is { Locked: 0, InDoubt: 0 });
        return await Client.PeekAsync(queue);
    }

    public async Task<string[]> TextsAsync(string queue) => [.. (await MessagesAsync(queue)).Select(each => each.Text)];

    public void Dispose()
    {
        Client.Dispose();
        process.Kill();
        process.WaitForExit();
        process.Dispose();
        System.IO.Directory.Delete(Directory, recursive: true);
    }

    public static Process Start(string program, string[] arguments, string? server = null) =>
        Process.Start(new ProcessStartInfo(program, arguments)
        {
            RedirectStandardOutput = true,
            RedirectStandardError = true,
            Environment = { ["HANDFAST_SERVER"] = server },
        })!;

    private static Task<string> ReadAllAsync(StreamReader reader) =>
        Task.Factory.StartNew(reader.ReadToEnd, TaskCreationOptions.LongRunning);

    private static string Output(Process process)
    {
        using (process)
        {
            var (output, errors) = (ReadAllAsync(process.StandardOutput), ReadAllAsync(process.StandardError));
            if (!process.WaitForExit(Assert.Patience))
            {
                process.Kill();
                process.WaitForExit();
            }
            Assert.True(process.ExitCode == 0, $"the program succeeds: {errors.Result}");
            return output.Result;
        }
    }

    private Process StartProgram(string[] arguments) =>
        Start("env", [$"ODBCINI={Directory}/odbc.ini", $"ODBCSYSINI={Directory}", Program, .. arguments]);
}
