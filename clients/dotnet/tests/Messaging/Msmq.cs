using System.Diagnostics;
using Handfast.Tests;

namespace Handfast.Messaging.Tests;

/// <summary>What the tests of <c>Handfast.Messaging</c> share.</summary>
internal static class Msmq
{
    public const MessageQueueTransactionType Automatic = MessageQueueTransactionType.Automatic;

    /// <summary>For a message that must come.</summary>
    public static readonly TimeSpan Long = TimeSpan.FromSeconds(60);

    public static readonly TimeSpan Short = TimeSpan.FromMilliseconds(30);

    /// <summary>Directs the process to a server, and restores the other settings' defaults.</summary>
    public static void Use(TestServer server, string? key = null)
    {
        if (HandfastSettings.Server != server.Url || HandfastSettings.Key != key)
        {
            (HandfastSettings.Server, HandfastSettings.Key) = (server.Url, key);
        }
        (HandfastSettings.SigningKey, HandfastSettings.DecryptionKeys) = (null, []);
        (HandfastSettings.ReportQueue, HandfastSettings.AllowExpress) = (null, false);
        HandfastSettings.BinaryTypes = [];
    }

    /// <summary>Creates a queue at the shared server, and sends it these texts.</summary>
    public static MessageQueue NewQueue(params string[] texts)
    {
        Use(TestServer.Shared);
        return Create($@".\private$\q{Guid.NewGuid():N}", texts);
    }

    public static MessageQueue Create(string path, params string[] texts)
    {
        var queue = MessageQueue.Create(path, true);
        queue.Formatter = Strings();
        Array.ForEach(texts, queue.Send);
        return queue;
    }

    public static XmlMessageFormatter Strings() => new([typeof(string)]);

    /// <summary>The name that the command line and the modern client use.</summary>
    public static string Name(this MessageQueue queue) => queue.Location.Name;

    /// <summary>The bodies of the messages that can be received, with spaces between them.</summary>
    public static string Texts(this MessageQueue queue) =>
        string.Join(' ', queue.GetAllMessages().Select(message => message.Body));

    /// <summary>The same with brackets at the boundaries of transactions.</summary>
    public static string Transactions(this MessageQueue queue) => string.Join(' ', queue.GetAllMessages().Select(
        it => $"{(it.IsFirstInTransaction ? "[" : "")}{it.Body}{(it.IsLastInTransaction ? "]" : "")}"));

    public static string Rows(TestDatabase database) => string.Join(' ', database.Bodies());

    public static MessageQueueException Fails(MessageQueueErrorCode code, Action call)
    {
        var error = Assert.Throws<MessageQueueException>(call);
        Assert.Equal((code, error.Message), (error.MessageQueueErrorCode, error.Message));
        return error;
    }

    /// <summary>Returns what a call writes to <see cref="Trace"/>.</summary>
    public static string Traced(Action call)
    {
        using var text = new StringWriter();
        using var listener = new TextWriterTraceListener(text);
        Trace.Listeners.Add(listener);
        try
        {
            call();
        }
        finally
        {
            Trace.Listeners.Remove(listener);
        }
        return text.ToString();
    }

    public static void Eventually(Func<bool> condition) => Assert.True(SpinWait.SpinUntil(
        () =>
        {
            Thread.Sleep(10);
            return condition();
        },
        Long));

    public static void AwaitReceives(this MessageQueue queue, int count) =>
        Eventually(() => Wait(HandfastSettings.Client.GetQueueAsync(queue.Name())).WaitingReceives >= count);

    /// <summary>The first message, as the modern client sees it.</summary>
    public static ReceivedMessage Stored(this MessageQueue queue) =>
        Wait(HandfastSettings.Client.PeekAsync(queue.Name(), new() { Wait = Long }))[0];

    public static T Wait<T>(Task<T> task) => task.WaitAsync(Long).GetAwaiter().GetResult();

    public static Task<T> OnThread<T>(Func<T> call) =>
        Task.Factory.StartNew(call, default, TaskCreationOptions.LongRunning, TaskScheduler.Default);
}
