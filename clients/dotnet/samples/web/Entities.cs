namespace Web;

/// <summary>The guide's recipes for EF Core.</summary>
internal static class Entities
{
    public static HostApplicationBuilder CreateBuilder()
    {
        var builder = Host.CreateApplicationBuilder();
        builder.Services.AddScoped<Shop>();

        static HandlerDatabase<IServiceProvider> InScope(IServiceProvider root) =>
            HandlerDatabase.Within<IServiceProvider>("shop", async run =>
            {
                await using var scope = root.CreateAsyncScope();
                var db = scope.ServiceProvider.GetRequiredService<Shop>();
                await db.Database.CreateExecutionStrategy().ExecuteAsync(async () =>
                {
                    await using var work = await db.Database.BeginTransactionAsync();
                    await run(
                        scope.ServiceProvider, sql => db.Database.ExecuteSqlRawAsync(sql), () => db.SaveChangesAsync());
                    await work.CommitAsync();
                });
            });

        builder.Services.AddHandfastWorker((worker, root) =>
            worker.Handle("orders", InScope(root), async (tx, order, services, token) =>
            {
                services.GetRequiredService<Shop>().Bookings.Add(new Booking { Body = order.Text });
                await tx.SendAsync("shipments", order.Text, token);
            }));
        return builder;
    }

    public static async Task OrderAsync(HandfastClient hf, Shop db)
    {
        await using var work = await db.Database.BeginTransactionAsync();
        db.Bookings.Add(new Booking { Body = "deposit" });
        await db.SaveChangesAsync();
        await hf.WithinAsync("shop", sql => db.Database.ExecuteSqlRawAsync(sql), tx => tx.SendAsync("orders", "lamp"));
        await work.CommitAsync();
    }
}
