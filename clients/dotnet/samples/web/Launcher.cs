using System.Data.Common;
using System.Reflection;

namespace Web;

/// <summary>Runs the web application, the worker for EF Core (<c>entities</c>), or the tests (<c>test</c>).</summary>
internal static class Launcher
{
    public static string DatabaseUrl => Environment.GetEnvironmentVariable("DATABASE_URL")
        ?? throw new InvalidOperationException("set DATABASE_URL, for example to sqlite:shop.db");

    public static Task Main(string[] args) => args switch
    {
        ["test"] => ShopTests.RunAsync(),
        ["entities"] => Entities.CreateBuilder().Build().RunAsync(),
        _ => RunStatementsAsync(typeof(Program), args),
    };

    public static DbConnection NewConnection() => Drivers.Create(DatabaseUrl);

    /// <summary>Runs a program's top-level statements on a thread of their own.</summary>
    public static Task RunStatementsAsync(Type program, string[] args) => Task.Factory.StartNew(
        () => program.GetMethod("<Main>$", BindingFlags.Static | BindingFlags.NonPublic)!.Invoke(null, [args]),
        TaskCreationOptions.LongRunning);
}
