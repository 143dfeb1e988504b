using System.Collections.Concurrent;
using System.ComponentModel;
using Handfast.Tests;
using static Handfast.Messaging.MessageQueueErrorCode;
using static Handfast.Messaging.Tests.Msmq;

namespace Handfast.Messaging.Tests;

/// <summary>The ways in which programs receive and peek.</summary>
internal static class ReadingTests
{
    [Test]
    public static void AReceiveAndAPeekWaitOrTimeOut()
    {
        var queue = NewQueue();
        var timeout = Fails(IOTimeout, () => queue.Receive(TimeSpan.Zero));
        Assert.Equal((0xC00E001B, 0x80004005), ((uint)timeout.HResult, (uint)timeout.ErrorCode));
        Fails(IOTimeout, () => queue.Peek(Short));
        var peek = OnThread(queue.Peek);
        queue.Send("a");
        Assert.Equal("a", Wait(peek).Body);
        Assert.Equal("a", queue.Receive().Body);
        var receive = OnThread(queue.Receive);
        queue.AwaitReceives(1);
        queue.Send("b");
        Assert.Equal(("b", 0), ((string?)Wait(receive).Body, queue.GetCount()));
    }

    [Test]
    public static void AHandlerThatBeginsAgainGetsAllMessagesInOrder()
    {
        using var queue = NewQueue("1", "2", "bad", "3");
        using var bodies = new BlockingCollection<object?>();
        queue.ReceiveCompleted += (sender, e) =>
        {
            var source = (MessageQueue)sender;
            var body = source.EndReceive(e.AsyncResult).Body;
            bodies.Add(e.Message.Body);
            source.BeginReceive();
            if (body is "bad")
            {
                throw new InvalidDataException("this must not end the process");
            }
        };
        queue.BeginReceive();
        queue.Send("4");
        using var patience = new CancellationTokenSource(Long);
        Assert.Equal("1 2 bad 3 4", string.Join(' ', bodies.GetConsumingEnumerable(patience.Token).Take(5)));
    }

    [Test]
    public static void AnAsyncResultHasAWaitHandleAStateAndACallback()
    {
        var queue = NewQueue();
        var raised = 0;
        queue.PeekCompleted += (_, _) => Interlocked.Increment(ref raised);
        var called = new TaskCompletionSource<IAsyncResult>();
        var result = queue.BeginPeek(Long, "state", called.SetResult);
        Assert.True(!result.IsCompleted);
        queue.Send("a");
        Assert.True(result.AsyncWaitHandle.WaitOne(Long) && Wait(called.Task) == result);
        Assert.Equal(("state", 0), ((string?)result.AsyncState, raised));
        Assert.Equal("a", new MessageQueue(queue.Path).EndPeek(result).Body);
        Assert.Equal("a", Wait(Task.Factory.FromAsync(queue.BeginReceive(), queue.EndReceive)).Body);
        Fails(IOTimeout, () => queue.EndReceive(queue.BeginReceive(Short)));
        Fails(QueueNotFound, () => new MessageQueue(@".\private$\missing").BeginReceive());
    }

    [Test]
    public static void EventsGoThroughTheSynchronizingObject()
    {
        var (queue, form, body) = (NewQueue("a"), new Form(), (object?)null);
        queue.SynchronizingObject = form;
        queue.PeekCompleted += (_, e) => body = e.Message.Body;
        queue.BeginPeek();
        var handler = Wait(form.Posted.Task);
        Assert.Equal(null, body);
        handler();
        Assert.Equal("a", body);
    }

    [Test]
    public static void DisposeEndsPendingReadsAndTheyTakeNoLaterMessage()
    {
        var queue = NewQueue();
        var (begun, peek, blocked) = (queue.BeginReceive(), queue.BeginPeek(), OnThread(queue.Receive));
        queue.AwaitReceives(2);
        queue.Close();
        queue.Send("a");
        Fails(OperationCanceled, () => queue.EndReceive(begun));
        Fails(OperationCanceled, () => queue.EndPeek(peek));
        Fails(OperationCanceled, () => Wait(blocked));
        Assert.Equal("a", queue.Receive(Long).Body);

        begun = queue.BeginReceive();
        queue.Dispose();
        Fails(OperationCanceled, () => queue.EndReceive(begun));
        queue.Send("b");
        Assert.Equal("b", queue.EndReceive(queue.BeginReceive()).Body);
    }

    [Test]
    public static void AHandlerDoesNotReopenAQueueThatWasDisposed()
    {
        var (queue, refusal) = (NewQueue(), new TaskCompletionSource<Exception>());
        queue.ReceiveCompleted += (_, _) =>
            refusal.SetResult(Assert.Throws<ObjectDisposedException>(() => queue.BeginReceive()));
        queue.BeginReceive();
        queue.Dispose();
        Assert.Contains(nameof(MessageQueue), Wait(refusal.Task).Message);
    }

    [Test]
    public static void BeginReceiveTakesAMessageThatIsThereAndItsEndTakesTheFormatter()
    {
        var queue = new MessageQueue(NewQueue("a").Path);
        var begun = queue.BeginReceive();
        queue.Dispose();
        queue.Formatter = Strings();
        Assert.Equal("a", queue.EndReceive(begun).Body);
    }

    [Test]
    public static void WaitingReceivesGetTheirMessagesInTheOrderOfTheirCalls()
    {
        var queue = NewQueue();
        var begun = Enumerable.Range(0, 12).Select(_ => queue.BeginReceive()).ToList();
        Fails(IOTimeout, () => queue.EndReceive(queue.BeginReceive(Short)));
        var numbers = Enumerable.Range(0, 12).Select(number => $"{number}").ToList();
        Wait(HandfastSettings.Client.SendManyAsync(
            queue.Name(), numbers.Select(number => new OutgoingMessage("") { Label = number })));
        Assert.Equal(numbers, begun.ConvertAll(result => queue.EndReceive(result).Label));
    }

    [Test]
    public static void ACursorMovesWithPeeksAndReceives()
    {
        var queue = NewQueue("a", "b", "c", "d");
        using var cursor = queue.CreateCursor();
        Fails(IllegalCursorAction, () => queue.Peek(Short, cursor, PeekAction.Next));
        Assert.Equal("a", queue.Peek(Short, cursor, PeekAction.Current).Body);
        Assert.Equal("b", queue.Peek(Short, cursor, PeekAction.Next).Body);
        Assert.Equal("b", queue.Receive(Short, cursor).Body);
        var current = queue.Peek(Short, cursor, PeekAction.Current);
        Assert.Equal("c", queue.ReceiveById(current.Id).Body);
        Fails(MessageAlreadyReceived, () => queue.Peek(Short, cursor, PeekAction.Current));
        Fails(MessageAlreadyReceived, () => queue.Receive(Short, cursor));
        Assert.Equal("d", queue.Peek(Short, cursor, PeekAction.Next).Body);
        Fails(IOTimeout, () => queue.Peek(TimeSpan.Zero, cursor, PeekAction.Next));
        var waiting = queue.BeginReceive(Long, cursor, null, null);
        queue.Send("e");
        Assert.Equal("e", queue.EndReceive(waiting).Body);
        Assert.Equal("a d", queue.Texts());
    }

    [Test]
    public static void AnEnumeratorSkipsNothingAfterARemoval()
    {
        var queue = NewQueue("1", "2", "3", "4", "5");
        using var messages = queue.GetMessageEnumerator2();
        Assert.Throws<InvalidOperationException>(() => _ = messages.Current);
        Assert.True(messages.RemoveCurrent() is null);
        List<object?> seen = [];
        while (messages.MoveNext())
        {
            seen.Add(messages.Current.Body is "2" or "3" ? messages.RemoveCurrent().Body : messages.Current.Body);
        }
        Assert.Equal("1 2 3 4 5", string.Join(' ', seen));
        Assert.Equal("1 4 5", string.Join(' ', queue.Cast<Message>().Select(message => message.Body)));
        Assert.True(messages.MoveNext());
        Assert.Equal("1", messages.RemoveCurrent().Body);
        Assert.Equal("4", messages.Current.Body);
    }

    [Test]
    public static void ListsAndSearchesGoBeyondOnePage()
    {
        var queue = NewQueue();
        var many = Enumerable.Range(0, 1_000).Select(_ => new OutgoingMessage("x"));
        Wait(HandfastSettings.Client.SendManyAsync(queue.Name(), many));
        var last = new Message("last") { CorrelationId = "wanted" };
        queue.Send(last);
        Assert.Equal(1_001, queue.GetAllMessages().Length);
        Assert.Equal("last", queue.PeekByCorrelationId("wanted").Body);
        Assert.Equal("last", queue.ReceiveById(last.Id).Body);
        Assert.Throws<InvalidOperationException>(() => queue.ReceiveById(last.Id));
        Fails(IOTimeout, () => queue.ReceiveByCorrelationId("wanted", Short));
    }

    [Test]
    public static void CallersThatShareAResponseQueueGetTheirOwnReplies()
    {
        var (requests, replies) = (NewQueue(), NewQueue("unrelated"));
        var callers = Enumerable.Range(0, 4).Select(number => OnThread(() =>
        {
            var request = new Message($"{number}") { ResponseQueue = replies };
            requests.Send(request);
            return replies.ReceiveByCorrelationId(request.Id, Long).Body;
        })).ToArray();
        foreach (var priority in (int[])[3, 7, 0, 5])
        {
            var request = requests.Receive(Long);
            var reply = new Message($"re {request.Body}") { CorrelationId = request.Id };
            reply.Priority = (MessagePriority)priority;
            request.ResponseQueue!.Send(reply);
        }
        Assert.Equal("re 0,re 1,re 2,re 3", string.Join(',', Wait(Task.WhenAll(callers))));
        Assert.Equal("unrelated", replies.Texts());
    }

    [Test]
    public static void ASearchSkipsHeldAndJournaledMessages()
    {
        var queue = NewQueue("a");
        queue.UseJournalQueue = true;
        var id = queue.Peek().Id;
        using var transaction = new MessageQueueTransaction();
        transaction.Begin();
        queue.ReceiveById(id, transaction);
        Assert.Throws<InvalidOperationException>(() => queue.ReceiveById(id));
        var waiting = OnThread(() => queue.ReceiveById(id, Long));
        transaction.Abort();
        Assert.Equal("a", Wait(waiting).Body);
        Assert.Throws<InvalidOperationException>(() => queue.PeekById(id));

        using var journal = new MessageQueue(queue.Path + @"\Journal$") { Formatter = Strings() };
        Assert.Equal((1, "a"), (journal.GetCount(), (string?)journal.ReceiveById(id).Body));
    }

    [Test]
    public static void LookupIdsFollowTheOrderOfTheQueue()
    {
        var queue = NewQueue("b", "c");
        queue.Send(new Message("a") { Priority = MessagePriority.Highest });
        queue.Send(new Message("d") { Priority = MessagePriority.Lowest });
        var ids = queue.GetAllMessages().Select(message => message.LookupId).ToArray();
        Assert.Equal("0 4 4 7", string.Join(' ', ids.Select(id => id >> 56)));
        Assert.Equal("a", queue.PeekByLookupId(MessageLookupAction.First, 0).Body);
        Assert.Equal("d", queue.PeekByLookupId(MessageLookupAction.Last, 0).Body);
        Assert.Equal("b", queue.PeekByLookupId(MessageLookupAction.Next, ids[0]).Body);
        Assert.Equal("c", queue.PeekByLookupId(MessageLookupAction.Previous, ids[3]).Body);
        Assert.Equal("c", queue.ReceiveByLookupId(ids[2]).Body);
        Assert.Throws<InvalidOperationException>(() => queue.PeekByLookupId(ids[2]));
        Assert.Throws<InvalidOperationException>(() => queue.ReceiveByLookupId(-1));
        Assert.Equal("a", queue.ReceiveByLookupId(MessageLookupAction.First, 0, null).Body);
    }

    [Test]
    public static void DenySharedReceiveKeepsOthersOutUntilTheClose()
    {
        var other = NewQueue("a", "b", "c", "d");
        using var only = new MessageQueue(other.Path, true) { Formatter = Strings() };
        Assert.True(only.CanRead);
        Fails(SharingViolation, () => other.Receive(Short));
        Fails(SharingViolation, () => other.ReceiveById(other.Peek().Id));
        Fails(SharingViolation, () => new MessageQueue(other.Path, true).Receive(Short));
        var both = new[] { only.BeginReceive(), only.BeginReceive() };
        Assert.Equal("a b", string.Join(' ', both.Select(result => only.EndReceive(result).Body).Order()));

        using var transaction = new MessageQueueTransaction();
        transaction.Begin();
        Assert.Equal("c", only.Receive(transaction).Body);
        only.Close();
        transaction.Commit();
        Assert.Equal("d", other.Receive(Long).Body);
    }

    /// <summary>Keeps the first call that is posted to it, as a window's message loop would.</summary>
    private sealed class Form : ISynchronizeInvoke
    {
        public TaskCompletionSource<Action> Posted { get; } = new();

        public bool InvokeRequired => true;

        public IAsyncResult BeginInvoke(Delegate method, object?[]? args)
        {
            Posted.SetResult(() => method.DynamicInvoke(args));
            return Posted.Task;
        }

        public object? EndInvoke(IAsyncResult result) => throw new NotSupportedException();

        public object? Invoke(Delegate method, object?[]? args) => throw new NotSupportedException();
    }
}
