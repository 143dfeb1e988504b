namespace Handfast;

/// <summary>A request of <c>handfast.proto</c>: its field in <c>Request</c>, and the responses that suit it.</summary>
internal sealed class Ask(MessageField field, params MessageField[] answers)
{
    public static readonly Ask Hello = new(Wire.Request.Hello, Wire.Reply.Welcome);
    public static readonly Ask KeepAlive = new(Wire.Request.KeepAlive);
    public static readonly Ask RenewToken = new(Wire.Request.RenewToken);
    public static readonly Ask DeleteQueue = new(Wire.Request.DeleteQueue, Wire.Reply.Done);
    public static readonly Ask PurgeQueue = new(Wire.Request.PurgeQueue, Wire.Reply.Purged);
    public static readonly Ask ListQueues = new(Wire.Request.ListQueues, Wire.Reply.Queues);
    public static readonly Ask ShowQueue = new(Wire.Request.ShowQueue, Wire.Reply.Queues);
    public static readonly Ask Send = new(Wire.Request.Send, Wire.Reply.Sent);
    public static readonly Ask StageBody = new(Wire.Request.StageBody, Wire.Reply.Staged);
    public static readonly Ask ShowProducer = new(Wire.Request.ShowProducer, Wire.Reply.Producer);
    public static readonly Ask Receive = new(Wire.Request.Receive, Wire.Reply.Received, Wire.Reply.NoMessage);
    public static readonly Ask Peek = new(Wire.Request.Peek, Wire.Reply.Peeked);
    public static readonly Ask ReadBody = new(Wire.Request.ReadBody, Wire.Reply.BodyPart);
    public static readonly Ask OpenExclusive = new(Wire.Request.OpenExclusive, Wire.Reply.Done);
    public static readonly Ask CloseExclusive = new(Wire.Request.CloseExclusive, Wire.Reply.Done);
    public static readonly Ask BranchStart = new(Wire.Request.BranchStart, Wire.Reply.Done);
    public static readonly Ask BranchRollback = new(Wire.Request.BranchRollback, Wire.Reply.Done);
    public static readonly Ask BranchEnd = new(Wire.Request.BranchEnd, Wire.Reply.Done);
    public static readonly Ask StopWaiting = new(Wire.Request.StopWaiting, Wire.Reply.Done);
    public static readonly Ask Begin = new(Wire.Request.Begin, Wire.Reply.Begun);
    public static readonly Ask Enlist = new(Wire.Request.Enlist, Wire.Reply.Enlisted);
    public static readonly Ask Commit = new(Wire.Request.Commit, Wire.Reply.Go, Wire.Reply.Outcome);
    public static readonly Ask ReportOutcome = new(Wire.Request.ReportOutcome, Wire.Reply.Outcome);
    public static readonly Ask Rollback = new(Wire.Request.Rollback, Wire.Reply.Outcome, Wire.Reply.Done);
    public static readonly Ask Classify = new(Wire.Request.Classify, Wire.Reply.Outcome);
    public static readonly Ask AskOutcome = new(Wire.Request.AskOutcome, Wire.Reply.Outcome);
    public static readonly Ask ExportTransaction = new(Wire.Request.ExportTransaction, Wire.Reply.Exported);
    public static readonly Ask JoinTransaction = new(Wire.Request.JoinTransaction, Wire.Reply.JoinedTransaction);
    public static readonly Ask FinishDependent = new(Wire.Request.FinishDependent, Wire.Reply.Done);
    public static readonly Ask AwaitReached = new(Wire.Request.AwaitReached, Wire.Reply.Reached);
    public static readonly Ask SetQueue = new(Wire.Request.SetQueue, Wire.Reply.Done);
    public static readonly Ask AskRoom = new(Wire.Request.AskRoom, Wire.Reply.Done);
    public static readonly Ask MoveMessage = new(Wire.Request.MoveMessage, Wire.Reply.Done);
    public static readonly Ask PeekBack = new(Wire.Request.PeekBack, Wire.Reply.Peeked);
    public static readonly Ask ReceiveAt = new(Wire.Request.ReceiveAt, Wire.Reply.Received);
    public static readonly Ask CancelMessage = new(Wire.Request.CancelMessage, Wire.Reply.Done);
    public static readonly Ask ReceiveMany =
        new(Wire.Request.ReceiveMany, Wire.Reply.ReceivedMany, Wire.Reply.NoMessage);
    public static readonly Ask PeekNext = new(Wire.Request.PeekNext, Wire.Reply.Peeked);
    public static readonly Ask CreateTemporaryQueue = new(Wire.Request.CreateTemporaryQueue, Wire.Reply.TemporaryQueue);
    public static readonly Ask SendReply = new(Wire.Request.SendReply, Wire.Reply.Sent);
    public static readonly Ask Subscribe = new(Wire.Request.Subscribe, Wire.Reply.Done);
    public static readonly Ask Unsubscribe = new(Wire.Request.Unsubscribe, Wire.Reply.Done);
    public static readonly Ask ListSubscriptions = new(Wire.Request.ListSubscriptions, Wire.Reply.Subscriptions);
    public static readonly Ask ChangeAccess = new(Wire.Request.ChangeAccess, Wire.Reply.Done);
    public static readonly Ask ShowRights = new(Wire.Request.ShowRights, Wire.Reply.Rights);
    public static readonly Ask ListMachines = new(Wire.Request.ListMachines, Wire.Reply.Machines);
    public static readonly Ask FindQueues = new(Wire.Request.FindQueues, Wire.Reply.PublicQueues);
    public static readonly Ask ShowRecipient = new(Wire.Request.ShowRecipient, Wire.Reply.Recipient);
    public static readonly Ask ListSigningKeys = new(Wire.Request.ListSigningKeys, Wire.Reply.SigningKeys);
    public static readonly Ask FindMessages = new(Wire.Request.FindMessages, Wire.Reply.FoundMessages);
    public static readonly Ask CheckMarker = new(Wire.Request.CheckMarker, Wire.Reply.MarkerOpen);
    public static readonly Ask ListAnchors = new(Wire.Request.ListAnchors, Wire.Reply.Anchors);

    /// <summary>Returns the <c>ClientFrames</c> with this one request.</summary>
    public ArraySegment<byte> Frames(long id, Proto request)
    {
        var frame = new Proto().Number(Wire.ClientFrame.Id, id)
            .Message(Wire.ClientFrame.Request, new Proto().Message(field, request));
        return new Proto().Message(Wire.ClientFrames.Frames, frame).Delimited();
    }

    public bool IsAnsweredBy(Fields answer) => Array.Exists(answers, answer.Is);
}
