using Handfast.Conformance;
using Handfast.Tests;

switch (args)
{
    case ["test", .. var filters]:
        return await Runner.RunAsync(filters);
    case ["driver"]:
        new Driver().Run();
        return 0;
    case ["crash-worker"]:
        await CrashWorker.RunAsync();
        return 0;
    case ["messaging-crash-worker" or "enlisting-crash-worker"]:
        Handfast.Messaging.Tests.ScopeWorker.Run(enlists: args[0] == "enlisting-crash-worker");
        return 0;
    case ["benchmark", var resource, var database]:
        await Benchmark.RunAsync(resource, database);
        return 0;
    case ["blocking", var queue]:
        BlockingTests.WorkWithoutThreadPool(queue);
        return 0;
    default:
        Console.Error.WriteLine("usage: test [FILTER]... | driver | crash-worker | benchmark RESOURCE DATABASE-URL");
        return 2;
}
