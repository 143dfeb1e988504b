using System.Collections.Concurrent;
using System.Data.Common;
using System.Diagnostics;
using System.Globalization;

namespace Handfast.Tests;

/// <summary>
/// Measures the main job in a worker: take an order, insert a row, update a balance, and send the order on. The way
/// <c>tables</c> does the same with queue tables. <c>DATABASE_URL</c> names a PostgreSQL, which the server of
/// <c>HANDFAST_SERVER</c> knows as <c>shop</c>. An instance works off one backlog, in a schema of its own.
/// </summary>
internal sealed class Benchmark(string way, int workers, int batch, int commitEvery, int wanted)
{
    private const int Accounts = 10_000;
    private const int WarmUpOrders = 1_000;

    private static readonly string Body = new('x', 100);

    private readonly string name = $"bench_{Guid.NewGuid():N}";
    private readonly long[] bookedAt = new long[batch * Math.Max(5 * workers, wanted / batch)];
    private readonly ConcurrentStack<DbConnection> pool = new();
    private int booked;

    private static string Url => Environment.GetEnvironmentVariable("DATABASE_URL")
        ?? throw new InvalidOperationException("set DATABASE_URL to the URL of the PostgreSQL that is named shop");

    private int Orders => bookedAt.Length;

    /// <summary>Prints the orders per second. A first backlog warms up, and gives the size of the second.</summary>
    public static async Task RunAsync(string way, string workersText, string batchText, string seconds, string every)
    {
        var plain = CultureInfo.InvariantCulture;
        var (workers, batch) = (int.Parse(workersText, plain), int.Parse(batchText, plain));
        var commitEvery = int.Parse(every, plain);
        // The ODBC driver blocks its threads.
        ThreadPool.SetMinThreads(workers + 2, 1);
        var rate = await new Benchmark(way, workers, batch, commitEvery, WarmUpOrders).MeasureAsync();
        var measured = new Benchmark(way, workers, batch, commitEvery, (int)(rate * double.Parse(seconds, plain)));
        Console.WriteLine(Math.Round(await measured.MeasureAsync()));
    }

    /// <summary>Leaves out the first fifth, during which the workers connect.</summary>
    private async Task<double> MeasureAsync()
    {
        await using var own = Drivers.Open(Url);
        own.Execute($"""
            create schema {name}; set search_path = {name};
            create table booking (id bigint primary key, account int);
            create table balance (account int primary key, amount bigint);
            create table orders (id bigserial primary key, body text);
            create table shipments (id bigserial primary key, body text);
            insert into balance select n, 0 from generate_series(0, {Accounts - 1}) as n
            """);
        try
        {
            var shipped = await (way == "tables" ? RunTablesAsync(own) : RunWorkerAsync());
            var rows = new Sql(own).Value("select (select count(*) from booking) || ' ' || sum(amount) from balance");
            Assert.Equal($"{Orders} {Orders} {Orders}", $"{shipped} {rows}");
        }
        finally
        {
            pool.ToList().ForEach(connection => connection.Dispose());
            own.Execute($"drop schema {name} cascade");
        }
        var measured = bookedAt[(Orders / 5)..];
        return (measured.Length - 1) / Stopwatch.GetElapsedTime(measured[0], measured[^1]).TotalSeconds;
    }

    private void Book(DbTransaction db, int count)
    {
        for (var left = count; left > 0; left--)
        {
            var id = Interlocked.Increment(ref booked) - 1;
            db.Execute($"insert into {name}.booking values (?, ?)", id, id % Accounts);
            db.Execute($"update {name}.balance set amount = amount + 1 where account = ?", id % Accounts);
            bookedAt[id] = Stopwatch.GetTimestamp();
        }
    }

    /// <summary>Returns the number of shipments.</summary>
    private async Task<long> RunTablesAsync(DbConnection own)
    {
        own.Execute($"insert into orders (body) select '{Body}' from generate_series(1, {Orders}); analyze orders");
        await Task.WhenAll(Enumerable.Range(0, workers).Select(_ => Task.Run(() =>
        {
            using var connection = Drivers.Open(Url);
            while (ShipFromTable(connection))
            {
            }
        })));
        return long.Parse(new Sql(own).Value("select count(*) from shipments")!, CultureInfo.InvariantCulture);
    }

    /// <summary>Returns false if no order is left.</summary>
    private bool ShipFromTable(DbConnection connection)
    {
        using var db = connection.BeginTransaction();
        using var take = connection.CreateCommand();
        take.Transaction = db;
        // ODBC opens no cursor for a DELETE that finds no row.
        take.CommandText = $"with taken as (delete from {name}.orders where id = any(array("
            + $"select id from {name}.orders order by id limit {batch} for update skip locked)) returning body) "
            + "select body from taken";
        List<object> bodies = [];
        using (var rows = take.ExecuteReader())
        {
            while (rows.Read())
            {
                bodies.Add(rows.GetString(0));
            }
        }
        if (bodies.Count == 0)
        {
            return false;
        }
        Book(db, bodies.Count);
        var values = string.Join(',', bodies.Select(_ => "(?)"));
        db.Execute($"insert into {name}.shipments (body) values {values}", [.. bodies]);
        db.Commit();
        return true;
    }

    /// <summary>Returns the number of shipments.</summary>
    private async Task<long> RunWorkerAsync()
    {
        var (orders, shipments) = ($"{name}_orders", $"{name}_shipments");
        await using var client = await HandfastClient.ConnectAsync();
        await client.CreateQueueAsync(orders);
        await client.CreateQueueAsync(shipments);
        foreach (var part in Enumerable.Repeat(new OutgoingMessage(Body), Orders).Chunk(1_000))
        {
            await client.SendManyAsync(orders, part);
        }
        var shop = way == "join"
            ? HandlerDatabase.Join("shop", () => Drivers.Create(Url))
            : HandlerDatabase.Within<DbTransaction>("shop", AdaptAsync);
        using var stop = new CancellationTokenSource();
        await new HandfastWorker(client).HandleBatch(orders, batch, shop, async (tx, messages, db, token) =>
        {
            Book(db, messages.Count);
            foreach (var order in messages)
            {
                await tx.SendWithCommitAsync(shipments, new(order.Body), token);
            }
            if (Volatile.Read(ref booked) >= Orders)
            {
                stop.Cancel();
            }
        }, new() { Concurrency = workers, CommitEvery = commitEvery }).RunAsync(stop.Token);
        var shipped = (await client.GetQueueAsync(shipments)).Messages;
        await client.DeleteQueueAsync(orders, discard: true);
        await client.DeleteQueueAsync(shipments, discard: true);
        return shipped;
    }

    private async Task AdaptAsync(WithinCallback<DbTransaction> run)
    {
        var connection = pool.TryPop(out var idle) ? idle : Drivers.Open(Url);
        using (var db = connection.BeginTransaction())
        {
            await run(db, sql =>
            {
                db.Execute(sql);
                return Task.CompletedTask;
            });
            db.Commit();
        }
        pool.Push(connection);
    }
}
