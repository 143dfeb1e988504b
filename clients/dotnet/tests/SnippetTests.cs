using System.Data;
using System.Data.Common;
using Handfast.Testing;

namespace Handfast.Tests;

/// <summary>The .NET examples of the core guides, which are copied from the marked regions.</summary>
internal static class SnippetTests
{
    private static readonly TestDatabase Shop = new("shop", "sqlite:shop.db");

    [Test]
    private static async Task TheExamplesWork()
    {
        var before = Environment.CurrentDirectory;
        Environment.CurrentDirectory = Directory.CreateDirectory($"{TestServer.Shared.Directory}/snippets").FullName;
        try
        {
            // The fixture must leave the user out, who would turn authentication on.
            File.WriteAllText("handfast.toml", "[users.till]\n[queues.orders]\n[queues.shipments]\n");
            await using var connection = Shop.Open();
            connection.Execute("create table booking (body text)");
            await using var hf = new HandfastClient(TestServer.Shared.Url);
            var worker = new HandfastWorker(hf)
                .Handle("orders", (tx, order, token) => tx.SendAsync("shipments", order.Text, token));

            // docs:begin test
            await using var server = await HandfastFixture.StartAsync("handfast.toml");
            await server.AddDatabaseAsync("shop", "sqlite:shop.db");

            await hf.SendAsync("orders", "two lamps");
            await server.DrainAsync(worker);

            Assert.Equal("two lamps", (await hf.ReceiveAsync("shipments"))?.Text);
            // docs:end

            await SendAsync(connection);
            await ReceiveAsync(hf, connection);
            await HandleAsync(server, hf);
        }
        finally
        {
            Environment.CurrentDirectory = before;
        }
    }

    private static async Task SendAsync(DbConnection connection)
    {
        // docs:begin send
        await using var hf = await HandfastClient.ConnectAsync();
        await hf.SendAsync("orders", "two lamps");
        // docs:end

        // docs:begin send-later
        await hf.SendAsync("orders", new OutgoingMessage("two lamps") { Delay = TimeSpan.FromMinutes(15) });
        // docs:end

        for (var repetition = 0; repetition < 2; repetition++)
        {
            // docs:begin send-once
            await hf.SendAsync("orders", new OutgoingMessage("two lamps"), new SendOptions { Once = "order-17" });
            // docs:end
        }

        // docs:begin send-key
        await hf.SendAsync("orders", new OutgoingMessage("two lamps") { Key = "customer-42" });
        // docs:end
        Assert.Equal([null, null, "customer-42"], (await hf.PeekAsync("orders")).Select(each => each.Key));

        // docs:begin send-within
        await using var db = await connection.BeginTransactionAsync();
        await db.ExecuteAsync("insert into booking (body) values ('two lamps')");
        await hf.WithinAsync("shop", sql => db.ExecuteAsync(sql), tx => tx.SendAsync("orders", "two lamps"));
        await db.CommitAsync();
        // docs:end
        await Assert.EventuallyAsync(async () => await hf.GetQueueAsync("orders") is { Messages: 4, Scheduled: 1 });
    }

    private static async Task ReceiveAsync(HandfastClient hf, DbConnection connection)
    {
        await hf.SendAsync("orders", new OutgoingMessage("desk") { Headers = { ["region"] = Bytes.Of("emea") } });
        // docs:begin selector
        var message = await hf.ReceiveMatchingAsync("orders", "region = 'emea'", TimeSpan.FromSeconds(5));
        // docs:end
        Assert.Equal("desk", message?.Text);

        // docs:begin transaction
        await hf.RunAsync(async tx =>
        {
            if (await tx.ReceiveAsync("orders", TimeSpan.FromSeconds(5)) is { } order)
            {
                var db = await tx.JoinAsync("shop", connection, IsolationLevel.ReadCommitted);
                await db.ExecuteAsync("insert into booking (body) values (?)", order.Text);
                await tx.SendAsync("shipments", order.Text);
            }
        });
        // docs:end
        Assert.Equal((2, 1), (Shop.Bodies().Length, (await hf.PeekAsync("shipments")).Count));
    }

    private static async Task HandleAsync(HandfastFixture server, HandfastClient hf)
    {
        using var stop = new CancellationTokenSource();
        var shipped = Assert.EventuallyAsync(async () => (await hf.PeekAsync("shipments")).Count == 4);
        _ = shipped.ContinueWith(_ => stop.Cancel(), TaskScheduler.Default);
        // docs:begin worker
        var shop = HandlerDatabase.Join("shop", NewConnection, IsolationLevel.ReadCommitted);
        var worker = new HandfastWorker(hf);
        worker.Handle("orders", shop, async (tx, order, db, token) =>
        {
            await db.ExecuteAsync("insert into booking (body) values (?)", order.Text);
            await tx.SendAsync("shipments", order.Text, token);
        });
        await worker.RunAsync(stop.Token);
        // docs:end
        await shipped;

        worker = new(hf);
        // docs:begin batch
        worker.HandleBatch("orders", 100, shop, async (tx, orders, db, token) =>
        {
            foreach (var order in orders)
            {
                await db.ExecuteAsync("insert into booking (body) values (?)", order.Text);
            }
        });
        // docs:end
        await hf.SendManyAsync("orders", [new("desk"), new("chair")]);
        await server.DrainAsync(worker);
        Assert.Equal(7, Shop.Bodies().Length);

        worker = new(hf);
        // docs:begin failures
        worker.Handle("orders", async (tx, order, token) =>
        {
            if (order.Text.Length == 0)
            {
                throw new RejectException("the order names no article");
            }
            if (!IsInStock(order))
            {
                throw new RetryAfterException(TimeSpan.FromSeconds(30));
            }
            await tx.SendAsync("shipments", order.Text, token);
        });
        // docs:end
        await hf.SendManyAsync("orders", [new(""), new("sofa")]);
        await server.DrainAsync(worker);
        Assert.Equal("sofa", (await hf.PeekAsync("shipments"))[^1].Text);
        Assert.True(await hf.PeekAsync("dead-letter") is [{ DeadLetter.Error: "the order names no article" }]);
    }

    private static DbConnection NewConnection() => Drivers.Create(Shop.Url);

    private static bool IsInStock(ReceivedMessage order) => order.Deliveries > 0;
}
