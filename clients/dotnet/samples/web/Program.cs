using System.Data;
using Microsoft.AspNetCore.Builder;
using static Web.Launcher;

var builder = WebApplication.CreateBuilder(args);
var shop = HandlerDatabase.Join("shop", NewConnection, IsolationLevel.ReadCommitted);
builder.Services.AddHandfastWorker((worker, _) => worker.Handle("orders", shop, async (tx, order, db, token) =>
{
    await db.ExecuteAsync("insert into booking (body) values (?)", order.Text);
    await tx.SendAsync("shipments", order.Text, token);
}));

var app = builder.Build();
app.MapPost("/orders/{article}", (string article, HandfastClient hf) => hf.SendAsync("orders", article));
app.Run();
