using Handfast.Conformance;
using Handfast.Tests;

switch (args)
{
    case ["test", .. var filters]:
        return await Runner.RunAsync(filters);
    case ["driver"]:
        new Driver().Run();
        return 0;
    case ["worker"]:
        return await TableWorker.RunAsync();
    case ["crash-worker"]:
        await CrashWorker.RunAsync();
        return 0;
    case ["group-crash-worker", ("join" or "within") and var mode]:
        await GroupCrashWorker.RunAsync(mode);
        return 0;
    case ["messaging-crash-worker" or "enlisting-crash-worker"]:
        Handfast.Messaging.Tests.ScopeWorker.Run(enlists: args[0] == "enlisting-crash-worker");
        return 0;
    case ["benchmark", ("join" or "within" or "tables") and var way, var workers, var batch, var seconds]:
        await Benchmark.RunAsync(way, workers, batch, seconds, "1");
        return 0;
    case ["benchmark", ("join" or "within") and var way, var workers, "1", var seconds, "--commit-every", var every]:
        await Benchmark.RunAsync(way, workers, "1", seconds, every);
        return 0;
    default:
        Console.Error.WriteLine(
            "usage: test [FILTER]... | driver | worker | crash-worker | group-crash-worker join|within | "
            + "benchmark join|within|tables WORKERS BATCH SECONDS [--commit-every N]");
        return 2;
}
