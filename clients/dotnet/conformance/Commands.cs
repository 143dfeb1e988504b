using System.Collections.Concurrent;
using System.Data;
using System.Data.Common;
using System.Text;
using Handfast.Tests;

namespace Handfast.Conformance;

/// <summary>The commands of the driver protocol, and the objects that they have created.</summary>
internal sealed class Commands(Driver driver)
{
    private static readonly string[] Capabilities =
    [
        "postgres", "mysql", "sqlite", "cancellation", "threads",
        "shared-transactions", "shared-connections", "joined-savepoints",
    ];

    private static readonly object Done = new();

    private readonly ConcurrentDictionary<string, object> objects = new();

    /// <summary>The driver's transactions, by the names of their connections.</summary>
    private readonly ConcurrentDictionary<string, DbTransaction> joined = new();
    private readonly ConcurrentDictionary<string, ReceivedMessage> received = new();
    private readonly ConcurrentDictionary<string, OutcomeUnknownException> inDoubt = new();

    /// <summary>The waiting bodies, by the names of their transactions.</summary>
    private readonly ConcurrentDictionary<string, Body> bodies = new();

    public async Task<object> RunAsync(Command command, CancellationToken token) => command.Op switch
    {
        "hello" => new { client = "dotnet", capabilities = Capabilities },
        "reset" => Do(Reset),
        "abort" => Do(() => driver.Abort(command.Number("command")!.Value)),
        "connect" => Create(command, new HandfastClient(command.Text("url"))),
        "open" => Create(command, Drivers.Open(command["url"])),
        "close" => Do(((IDisposable)objects[command["on"]]).Dispose),
        "forget" => Forget(command["on"]),
        _ when command.Flag("elsewhere") =>
            await Task.Factory.StartNew(() => RunOnAsync(command, token), TaskCreationOptions.LongRunning).Unwrap(),
        _ => await RunOnAsync(command, token),
    };

    private static object Do(Action action)
    {
        action();
        return Done;
    }

    private static async Task<object> DoneAsync(Task task)
    {
        await task;
        return Done;
    }

    private static byte[]? Key(Command command) => command.Text("key") is { } key ? Encoding.UTF8.GetBytes(key) : null;

    private static async Task<SendResult> SendAsync(HandfastClient client, Command command, CancellationToken token)
    {
        var (queue, messages) = (command["queue"], Values.Messages(command));
        if (command.Flag("encrypt"))
        {
            var recipient = await client.GetRecipientAsync(queue, token);
            messages.ForEach(message => message.EncryptTo = recipient);
        }
        return command.Millis("wait_reached_ms") is { } wait
            ? new([await client.SendAndAwaitReachedAsync(queue, messages[0], wait, token)], IsRepeated: false)
            : await client.SendManyAsync(queue, messages, Values.SendOptions(command), token);
    }

    private static Task<ReceivedMessage?> RequestAsync(HandfastClient client, Command command, CancellationToken token)
    {
        var (queue, message, once) = (command["queue"], Values.Messages(command)[0], command.Text("once"));
        return command.Text("reply_to") is { } replyTo
            ? client.RequestAsync(queue, message, command.Wait, replyTo, once, token)
            : once is null
            ? client.RequestAsync(queue, message, command.Wait, token)
            : throw new ArgumentException("the compiler wants reply_to with once");
    }

    private static object Execute(DbTransaction work, string sql, string? value) => Do(() =>
    {
        if (value?.Contains('\0') == true)
        {
            // ODBC would end the text there.
            work.Execute(sql.Replace("?", "convert_from(?, 'UTF8')"), Encoding.UTF8.GetBytes(value));
        }
        else
        {
            work.Execute(sql, value is null ? [] : [value]);
        }
    });

    private async Task<object> RunOnAsync(Command command, CancellationToken token) =>
        (objects[command["on"]], command.Op) switch
        {
            (HandfastClient client, _) => await OnClientAsync(client, command, token),
            (HandfastTransaction tx, _) => await OnTransactionAsync(tx, command, token),
            (Producer producer, "send") => Values.Describe(await producer.SendManyAsync(
                command["queue"], Values.Messages(command), Values.SendOptions(command), token)),
            (ExclusiveReader reader, "begin") => Create(command, reader.Begin(command.Millis("timeout_ms"))),
            (ExclusiveReader reader, "is_held") => new { held = reader.IsHeld },
            (DbConnection connection, "execute") => Do(() => connection.Execute(command["sql"])),
            (DbConnection connection, "end_connection") => Do(command["by"] switch
            {
                "commit" => joined[command["on"]].Commit,
                "rollback" => joined[command["on"]].Rollback,
                _ => connection.Close,
            }),
            _ => throw new NotSupportedException(command.Op),
        };

    private async Task<object> OnClientAsync(HandfastClient client, Command command, CancellationToken token)
    {
        var (queue, topic, where) = (command["queue"], command["topic"], command.Texts("where"));
        return command.Op switch
        {
            "begin" => Create(command, client.Begin(command.Millis("timeout_ms"))),
            "enter" => Create(command, await EnterAsync(
                command["name"],
                body => client.WithinAsync(command["resource"], Executor(command), body, null, token))),
            "join_transaction" => Create(command, await client.JoinTransactionAsync(command["token"], token)),
            "exclusive" => Create(command, await client.OpenExclusiveAsync(queue, command.Wait, token)),
            "outcome" => Values.Describe(await client.GetOutcomeAsync(command["transaction"], token)),
            "send" => Values.Describe(await SendAsync(client, command, token)),
            "receive" => One(await client.ReceiveAsync(queue, command.Wait, Key(command), token)),
            "peek" => Many(await client.PeekAsync(queue, Values.PeekOptions(command), token)),
            "request" => One(await RequestAsync(client, command, token)),
            "cancel" => await DoneAsync(client.CancelScheduledAsync(queue, command["message"], token)),
            "verify" => Values.Describe(command.Text("trust") is { } trust
                ? received[command["message"]].Verify(TrustedKeys.Read(trust), command.Text("signed_for"))
                : await client.VerifyAsync(received[command["message"]], command.Text("signed_for"), token)),
            "decrypt" =>
                new { body = received[command["message"]].Decrypt([.. command.Texts("keys").Select(PrivateKey.Read)]) },
            "producer" => Create(
                command,
                made => new { epoch = made.Epoch, next = made.Next },
                command.Flag("take_over")
                    ? await client.TakeOverProducerAsync(command["producer"], token)
                    : await client.OpenProducerAsync(command["producer"], token)),
            "temporary_queue" =>
                Create(command, made => new { queue = made.Name }, await client.CreateTemporaryQueueAsync(null, token)),
            "create_queue" => await DoneAsync(client.CreateQueueAsync(
                queue,
                new Dictionary<string, string> { ["max-attempts"] = $"{command.Number("max_attempts")}" },
                token)),
            "show_queue" when await client.GetQueueAsync(queue, token) is var info =>
                new { messages = info.Messages, max_attempts = info.MaxAttempts },
            "delete_queue" => await DoneAsync(client.DeleteQueueAsync(queue, discard: false, token)),
            "create_topic" => await DoneAsync(client.CreateTopicAsync(queue, token)),
            "subscribe" => await DoneAsync(client.SubscribeAsync(topic, queue, where, token)),
            "unsubscribe" => await DoneAsync(client.UnsubscribeAsync(topic, queue, where, token)),
            "subscriptions" => new
            {
                subscriptions = (await client.GetSubscriptionsAsync(topic, token))
                    .Select(each => new { queue = each.Queue, filters = each.Filters, state = each.State }),
            },
            _ => throw new NotSupportedException(command.Op),
        };
    }

    private async Task<object> OnTransactionAsync(HandfastTransaction tx, Command command, CancellationToken token)
    {
        switch (command.Op)
        {
            case "commit":
                try
                {
                    await tx.CommitAsync(token);
                    return new { transaction = tx.Id };
                }
                catch (OutcomeUnknownException unknown)
                {
                    inDoubt[command["on"]] = unknown;
                    throw;
                }
            case "join":
                var connection = (DbConnection)objects[command["connection"]];
                joined[command["connection"]] = await (command.Text("isolation")?.Replace(" ", "") is { } level
                    ? tx.JoinAsync(command["resource"], connection, Enum.Parse<IsolationLevel>(level, true), token)
                    : tx.JoinAsync(command["resource"], connection, token));
                return Done;
            case "enter":
                return await DoneAsync(EnterAsync(
                    command["on"],
                    body => tx.WithinAsync(command["resource"], Executor(command), () => body(tx), token)));
            case "leave":
                return bodies.TryRemove(command["on"], out var waiting)
                    ? await DoneAsync(waiting.LeaveAsync(command.Text("text") is null ? null : ErrorOf(command)))
                    : throw new InvalidOperationException("no body is waiting");
            case "send" when command.Flag("with_commit"):
                foreach (var message in Values.Messages(command))
                {
                    await tx.SendWithCommitAsync(command["queue"], message, token);
                }
                return Values.Describe(new SendResult([], IsRepeated: false));
        }
        return command.Op switch
        {
            "ask_again" => Values.Describe(await inDoubt[command["on"]].AskAgainAsync(token)),
            "export" => new { token = await tx.ExportAsync(token) },
            "enlist" => new { branch = await tx.EnlistAsync(command["resource"], token) },
            "finish" => await DoneAsync(tx.FinishAsync(token)),
            "rollback" => await DoneAsync(
                tx.RollbackAsync(Enum.Parse<Blame>(command.Text("blame") ?? "none", true), command.Text("text") ?? "")),
            "abandon" => await DoneAsync(tx.RollbackAsync(ErrorOf(command))),
            "execute" => Execute(joined[command["connection"]], command["sql"], command.Text("value")),
            _ => await OnQueuesAsync(command.Text("server") is { } server ? tx.Queues(server) : tx, command, token),
        };
    }

    private async Task<object> OnQueuesAsync(QueueOperations queues, Command command, CancellationToken token)
    {
        var (queue, id) = (command["queue"], command["message"]);
        return command.Op switch
        {
            "send" => Values.Describe(
                await queues.SendManyAsync(queue, Values.Messages(command), Values.SendOptions(command), token)),
            "receive" when command.Number("max") is { } max =>
                Many(await queues.ReceiveManyAsync(queue, (int)max, command.Wait, Key(command), token)),
            "receive" when command.Text("place") is { } place => One(await queues.ReceiveAtAsync(queue, place, token)),
            "receive" => One(await queues.ReceiveAsync(queue, command.Wait, Key(command), token)),
            "cancel" => await DoneAsync(queues.CancelScheduledAsync(queue, id, token)),
            "move" => await DoneAsync(queues.MoveAsync(received[id], queue, token)),
            "reject" => await DoneAsync(queues.RejectAsync(received[id], command["text"], token)),
            "reply" => await DoneAsync(queues.ReplyAsync(received[id], Values.Messages(command)[0], token)),
            _ => throw new NotSupportedException(command.Op),
        };
    }

    private Exception ErrorOf(Command command) =>
        command.Number("command") is { } id ? driver.ErrorOf(id) : new FormatException(command["text"]);

    private Func<string, Task> Executor(Command command)
    {
        var connection = (DbConnection)objects[command["connection"]];
        return sql => command.Text("execute") == "nothing"
            ? Task.CompletedTask
            : Task.FromResult(Do(() => connection.Execute(sql)));
    }

    private async Task<HandfastTransaction> EnterAsync(string name, Func<Func<HandfastTransaction, Task>, Task> call)
    {
        var body = new Body();
        var transaction = await body.EnterAsync(call);
        bodies[name] = body;
        return transaction;
    }

    private void Reset()
    {
        var ends = bodies.Values.Select(body => body.LeaveAsync(new OperationCanceledException()));
        Task.WaitAny(Task.WhenAll(ends));
        bodies.Clear();
        // Transactions end before the connections that they have joined, and after those of frameworks.
        var all = objects.Values.OfType<IDisposable>();
        var frameworks = objects.Where(each => !joined.ContainsKey(each.Key)).Select(each => each.Value)
            .OfType<DbConnection>();
        var rest = all.OrderBy(each => each is HandfastTransaction ? 0 : each is HandfastClient ? 2 : 1);
        foreach (var each in frameworks.Concat(rest))
        {
            try
            {
                each.Dispose();
            }
            catch (Exception error) when (error is HandfastException or DbException)
            {
                // The case may have left the object broken.
            }
        }
        objects.Clear();
        joined.Clear();
        received.Clear();
        inDoubt.Clear();
    }

    private object Forget(string name)
    {
        objects.TryRemove(name, out _);
        GC.Collect();
        return Done;
    }

    private object Create(Command command, object made) => Create(command, _ => Done, made);

    private object Create<T>(Command command, Func<T, object> describe, T made)
        where T : notnull
    {
        objects[command["name"]] = made;
        return describe(made);
    }

    private object One(ReceivedMessage? message) => Many(message is null ? [] : [message]);

    private object Many(IEnumerable<ReceivedMessage> messages) =>
        new { messages = messages.Select(message => Values.Describe(received[message.Id] = message)).ToList() };
}
