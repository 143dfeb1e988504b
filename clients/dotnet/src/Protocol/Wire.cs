// Generated from handfast.proto by: UPDATE=1 cargo test -p handfast-generator
// Digest of its definitions: 5604eb0da42ee0ea20258e176b0d52db7495140c43d4d3e36f2fcc31400c6fdf
namespace Handfast;

/// <summary>The fields of the protocol's messages, and the values of its enums.</summary>
internal static class Wire
{
    internal static class Hello
    {
        public const NumberField Version = (NumberField)1;
        public const TextField Client = (TextField)2;
        public const FlagField StrictSelectors = (FlagField)3;
    }

    internal static class DeleteQueue
    {
        public const TextField Name = (TextField)1;
        public const FlagField Discard = (FlagField)2;
        public const FlagField Journal = (FlagField)3;
    }

    internal static class PurgeQueue
    {
        public const TextField Name = (TextField)1;
        public const FlagField ToDeadLetter = (FlagField)2;
        public const TextField Within = (TextField)3;
    }

    internal static class ShowQueue
    {
        public const TextField Name = (TextField)1;
    }

    internal static class Xid
    {
        public const NumberField FormatId = (NumberField)1;
        public const BytesField Gtrid = (BytesField)2;
        public const BytesField Bqual = (BytesField)3;
    }

    internal static class Transaction
    {
        public const TextField Gtrid = (TextField)1;
        public const MessageField Xid = (MessageField)2;
    }

    internal static class ProducerSequence
    {
        public const TextField Producer = (TextField)1;
        public const NumberField Epoch = (NumberField)2;
        public const NumberField Sequence = (NumberField)3;
        public const NumberField Mark = (NumberField)4;
    }

    internal static class Header
    {
        public const TextField Name = (TextField)1;
        public const BytesField Value = (BytesField)2;
    }

    internal static class Properties
    {
        public const TextField Label = (TextField)1;
        public const BytesField CorrelationId = (BytesField)2;
        public const TextField ResponseQueue = (TextField)3;
        public const NumberField Priority = (NumberField)4;
        public const NumberField TimeToBeReceivedMs = (NumberField)5;
        public const FlagField DropExpired = (FlagField)6;
        public const MessageField Extension = (MessageField)7;
    }

    internal static class TransactionBoundary
    {
        public const NumberField Transaction = (NumberField)1;
        public const FlagField IsFirst = (FlagField)2;
        public const FlagField IsLast = (FlagField)3;
    }

    internal static class DeliveryOptions
    {
        public const NumberField Acknowledge = (NumberField)1;
        public const TextField AcknowledgeTo = (TextField)2;
        public const NumberField TimeToReachQueueMs = (NumberField)3;
        public const FlagField Journal = (FlagField)4;
        public const FlagField DeadLetterAtSource = (FlagField)5;
        public const FlagField AwaitReached = (FlagField)6;
        public const TextField TraceTo = (TextField)7;
        public const FlagField AcknowledgeBody = (FlagField)8;
        public const MessageField Boundary = (MessageField)9;
        public const TextField Rejected = (TextField)35;
    }

    internal static class NewMessage
    {
        public const TextField Queue = (TextField)1;
        public const MessageField Properties = (MessageField)2;
        public const BytesField Body = (BytesField)3;
        public const NumberField StagedBody = (NumberField)4;
        public const NumberField DeliverAfterMs = (NumberField)5;
        public const NumberField DeliverAtMs = (NumberField)6;
        public const TextField OrderKey = (TextField)7;
        public const MessageField Options = (MessageField)8;
        public const TextField ReservedId = (TextField)9;
        public const NumberField SendRow = (NumberField)10;
    }

    internal static class Send
    {
        public const MessageField Transaction = (MessageField)1;
        public const MessageField Producer = (MessageField)2;
        public const MessageField Messages = (MessageField)3;
        public const NumberField Line = (NumberField)4;
        public const TextField Once = (TextField)5;
        public const FlagField Express = (FlagField)6;
    }

    internal static class StageBody
    {
        public const NumberField Body = (NumberField)1;
        public const BytesField Bytes = (BytesField)2;
        public const FlagField Rejected = (FlagField)35;
    }

    internal static class ShowProducer
    {
        public const TextField Producer = (TextField)1;
    }

    internal static class Begin
    {
        public const NumberField TimeoutMs = (NumberField)1;
        public const TextField After = (TextField)2;
        public const FlagField Hold = (FlagField)3;
    }

    internal static class Receive
    {
        public const MessageField Transaction = (MessageField)1;
        public const TextField Queue = (TextField)2;
        public const NumberField WaitMs = (NumberField)3;
        public const MessageField Begin = (MessageField)4;
        public const FlagField PassesFailed = (FlagField)6;
    }

    internal static class MessageKey
    {
        public const NumberField Queue = (NumberField)1;
        public const NumberField Band = (NumberField)2;
        public const NumberField Sequence = (NumberField)3;
    }

    internal static class Peek
    {
        public const TextField Queue = (TextField)1;
        public const MessageField After = (MessageField)2;
        public const NumberField Limit = (NumberField)3;
        public const NumberField BodyBytes = (NumberField)4;
        public const FlagField Held = (FlagField)5;
        public const TextField Selector = (TextField)6;
    }

    internal static class ReadBody
    {
        public const NumberField Body = (NumberField)1;
        public const NumberField Part = (NumberField)2;
    }

    internal static class OpenExclusive
    {
        public const TextField Queue = (TextField)1;
        public const NumberField WaitMs = (NumberField)2;
    }

    internal static class CloseExclusive
    {
        public const TextField Queue = (TextField)1;
    }

    internal static class BranchStart
    {
        public const MessageField Xid = (MessageField)1;
        public const NumberField TimeoutMs = (NumberField)2;
    }

    internal static class DatabaseError
    {
        public const NumberField Condition = (NumberField)1;
        public const TextField Database = (TextField)2;
        public const TextField Resource = (TextField)3;
        public const TextField Sqlstate = (TextField)4;
        public const TextField Number = (TextField)5;
        public const TextField Routine = (TextField)6;
        public const TextField Message = (TextField)7;
        public const NumberField Step = (NumberField)8;
        public const FlagField Withheld = (FlagField)9;
    }

    internal static class Blame
    {
        public const NumberField Kind = (NumberField)1;
        public const TextField Error = (TextField)2;
        public const NumberField RetryAfterMs = (NumberField)3;
        public const MessageField Causes = (MessageField)4;
        public const FlagField Dropped = (FlagField)5;
    }

    internal static class BranchRollback
    {
        public const MessageField Xid = (MessageField)1;
        public const MessageField Blame = (MessageField)2;
    }

    internal static class BranchEnd
    {
        public const MessageField Xid = (MessageField)1;
    }

    internal static class StopWaiting
    {
        public const NumberField Request = (NumberField)1;
    }

    internal static class Anchor
    {
        public const NumberField Slot = (NumberField)1;
        public const TextField Token = (TextField)2;
    }

    internal static class Enlist
    {
        public const TextField Gtrid = (TextField)1;
        public const TextField Resource = (TextField)2;
        public const NumberField Dependent = (NumberField)3;
        public const NumberField Marker = (NumberField)4;
        public const MessageField Anchor = (MessageField)5;
        public const FlagField Script = (FlagField)6;
        public const NumberField LimitMs = (NumberField)7;
        public const FlagField EndsSession = (FlagField)8;
    }

    internal static class Resource
    {
        public const TextField Name = (TextField)1;
        public const TextField Kind = (TextField)2;
        public const TextField Address = (TextField)3;
        public const BytesField ResourceId = (BytesField)4;
        public const TextField Schema = (TextField)5;
        public const FlagField ForeignKeys = (FlagField)6;
        public const FlagField PasswordsBound = (FlagField)7;
        public const FlagField PasswordsVerified = (FlagField)8;
    }

    internal static class SendRows
    {
        public const TextField Resource = (TextField)1;
        public const NumberField First = (NumberField)2;
        public const NumberField Last = (NumberField)3;
    }

    internal static class Commit
    {
        public const TextField Gtrid = (TextField)1;
        public const TextField Prepared = (TextField)2;
        public const MessageField Messages = (MessageField)3;
        public const MessageField Joining = (MessageField)4;
        public const MessageField SendRows = (MessageField)5;
    }

    internal static class ReportOutcome
    {
        public const TextField Gtrid = (TextField)1;
        public const FlagField Committed = (FlagField)2;
        public const FlagField Ahead = (FlagField)3;
        public const MessageField Blame = (MessageField)4;
    }

    internal static class Rollback
    {
        public const TextField Gtrid = (TextField)1;
        public const MessageField Blame = (MessageField)2;
        public const FlagField Ahead = (FlagField)3;
        public const FlagField ByDependent = (FlagField)4;
    }

    internal static class AskOutcome
    {
        public const TextField Gtrid = (TextField)1;
        public const NumberField WaitMs = (NumberField)2;
    }

    internal static class ExportTransaction
    {
        public const TextField Gtrid = (TextField)1;
    }

    internal static class JoinTransaction
    {
        public const TextField Token = (TextField)1;
    }

    internal static class FinishDependent
    {
        public const TextField Gtrid = (TextField)1;
        public const NumberField Dependent = (NumberField)2;
        public const TextField Prepared = (TextField)3;
    }

    internal static class AwaitReached
    {
        public const TextField Id = (TextField)1;
        public const NumberField WaitMs = (NumberField)2;
    }

    internal static class Setting
    {
        public const TextField Name = (TextField)1;
        public const TextField Value = (TextField)2;
    }

    internal static class SetQueue
    {
        public const TextField Name = (TextField)1;
        public const MessageField Settings = (MessageField)2;
        public const FlagField Create = (FlagField)3;
        public const FlagField TrimJournal = (FlagField)4;
    }

    internal static class AskRoom
    {
        public const TextField Queue = (TextField)1;
        public const NumberField Messages = (NumberField)2;
        public const NumberField Bytes = (NumberField)3;
        public const NumberField WaitMs = (NumberField)4;
    }

    internal static class MoveMessage
    {
        public const MessageField Transaction = (MessageField)1;
        public const TextField Id = (TextField)2;
        public const MessageField Key = (MessageField)3;
        public const TextField Queue = (TextField)4;
        public const TextField Rejected = (TextField)5;
    }

    internal static class PeekBack
    {
        public const TextField Queue = (TextField)1;
        public const MessageField Before = (MessageField)2;
        public const NumberField Limit = (NumberField)3;
        public const NumberField BodyBytes = (NumberField)4;
        public const FlagField Held = (FlagField)5;
    }

    internal static class ReceiveAt
    {
        public const MessageField Transaction = (MessageField)1;
        public const TextField Queue = (TextField)2;
        public const MessageField Place = (MessageField)3;
    }

    internal static class CancelMessage
    {
        public const MessageField Transaction = (MessageField)1;
        public const TextField Queue = (TextField)2;
        public const TextField Id = (TextField)3;
    }

    internal static class ReceiveMany
    {
        public const MessageField Transaction = (MessageField)1;
        public const TextField Queue = (TextField)2;
        public const NumberField WaitMs = (NumberField)3;
        public const MessageField Begin = (MessageField)4;
        public const NumberField Max = (NumberField)5;
        public const BytesField OrderKey = (BytesField)6;
        public const NumberField Transactions = (NumberField)8;
        public const NumberField BytesMax = (NumberField)9;
        public const TextField Selector = (TextField)10;
        public const NumberField IdsPerMessage = (NumberField)11;
        public const FlagField PassesFailed = (FlagField)12;
    }

    internal static class PeekNext
    {
        public const TextField Queue = (TextField)1;
        public const MessageField After = (MessageField)2;
        public const FlagField Held = (FlagField)3;
        public const NumberField WaitMs = (NumberField)4;
        public const FlagField InOrder = (FlagField)5;
    }

    internal static class CreateTemporaryQueue
    {
        public const MessageField Settings = (MessageField)1;
    }

    internal static class SendReply
    {
        public const MessageField Transaction = (MessageField)1;
        public const TextField RequestId = (TextField)2;
        public const MessageField RequestKey = (MessageField)3;
        public const MessageField Message = (MessageField)4;
    }

    internal static class Subscribe
    {
        public const TextField Topic = (TextField)1;
        public const TextField Queue = (TextField)2;
        public const TextField Conditions = (TextField)3;
        public const FlagField OnDemand = (FlagField)4;
    }

    internal static class Unsubscribe
    {
        public const TextField Topic = (TextField)1;
        public const TextField Queue = (TextField)2;
        public const TextField Conditions = (TextField)3;
    }

    internal static class ListSubscriptions
    {
        public const TextField Queue = (TextField)1;
        public const NumberField After = (NumberField)2;
    }

    internal static class NewKey
    {
        public const TextField Label = (TextField)1;
        public const NumberField LivesMs = (NumberField)2;
    }

    internal static class AddUser
    {
        public const TextField Name = (TextField)1;
        public const FlagField IsGroup = (FlagField)2;
        public const TextField Groups = (TextField)3;
        public const MessageField Key = (MessageField)4;
        public const FlagField WithoutKey = (FlagField)5;
    }

    internal static class RemoveUser
    {
        public const TextField Name = (TextField)1;
        public const TextField Heir = (TextField)2;
    }

    internal static class Membership
    {
        public const TextField Name = (TextField)1;
        public const TextField Group = (TextField)2;
    }

    internal static class AddKey
    {
        public const TextField User = (TextField)1;
        public const MessageField Key = (MessageField)2;
    }

    internal static class RemoveKey
    {
        public const TextField User = (TextField)1;
        public const TextField Key = (TextField)2;
    }

    internal static class BindCertificate
    {
        public const TextField Name = (TextField)1;
        public const TextField User = (TextField)2;
    }

    internal static class Grant
    {
        public const TextField Queue = (TextField)1;
        public const TextField To = (TextField)2;
        public const NumberField Give = (NumberField)3;
        public const NumberField Take = (NumberField)4;
    }

    internal static class SetOwner
    {
        public const TextField Queue = (TextField)1;
        public const TextField Owner = (TextField)2;
        public const NumberField Withheld = (NumberField)3;
    }

    internal static class AddSigningKey
    {
        public const TextField User = (TextField)1;
        public const BytesField PublicKey = (BytesField)2;
    }

    internal static class DropSigningKey
    {
        public const TextField User = (TextField)1;
        public const TextField Id = (TextField)2;
    }

    internal static class Issuer
    {
        public const TextField Name = (TextField)1;
        public const TextField Url = (TextField)2;
        public const TextField Audience = (TextField)3;
        public const TextField ConsoleClient = (TextField)4;
        public const TextField GroupsClaim = (TextField)5;
        public const TextField Ca = (TextField)6;
        public const FlagField BareClientIds = (FlagField)7;
    }

    internal static class RemoveIssuer
    {
        public const TextField Name = (TextField)1;
    }

    internal static class BindSubject
    {
        public const TextField Issuer = (TextField)1;
        public const TextField Subject = (TextField)2;
        public const TextField User = (TextField)3;
        public const FlagField Remove = (FlagField)4;
    }

    internal static class MapGroup
    {
        public const TextField Issuer = (TextField)1;
        public const TextField Value = (TextField)2;
        public const TextField Group = (TextField)3;
        public const FlagField Remove = (FlagField)4;
    }

    internal static class ChangeAccess
    {
        public const MessageField AddUser = (MessageField)1;
        public const MessageField RemoveUser = (MessageField)2;
        public const MessageField Join = (MessageField)3;
        public const MessageField Leave = (MessageField)4;
        public const MessageField AddKey = (MessageField)5;
        public const MessageField RemoveKey = (MessageField)6;
        public const MessageField BindCertificate = (MessageField)7;
        public const MessageField Grant = (MessageField)8;
        public const MessageField SetOwner = (MessageField)9;
        public const MessageField AddSigningKey = (MessageField)170;
        public const MessageField DropSigningKey = (MessageField)171;
        public const MessageField SetIssuer = (MessageField)293;
        public const MessageField RemoveIssuer = (MessageField)294;
        public const MessageField BindSubject = (MessageField)295;
        public const MessageField MapGroup = (MessageField)296;
        public const MessageField SetIssuerWithClientIds = (MessageField)297;
    }

    internal static class ShowRights
    {
        public const TextField Queue = (TextField)1;
    }

    internal static class ListMachines
    {
        public const TextField After = (TextField)1;
        public const NumberField Limit = (NumberField)2;
    }

    internal static class FindQueues
    {
        public const TextField Text = (TextField)1;
        public const TextField Type = (TextField)2;
        public const TextField Site = (TextField)3;
        public const TextField Machine = (TextField)4;
        public const TextField After = (TextField)5;
        public const NumberField Limit = (NumberField)6;
    }

    internal static class ShowRecipient
    {
        public const TextField Queue = (TextField)1;
    }

    internal static class ListSigningKeys
    {
        public const TextField Id = (TextField)1;
    }

    internal static class FindMessages
    {
        public const TextField Id = (TextField)1;
        public const TextField Label = (TextField)2;
        public const BytesField CorrelationId = (BytesField)3;
        public const TextField Text = (TextField)4;
        public const TextField Queue = (TextField)5;
        public const TextField After = (TextField)6;
        public const NumberField Limit = (NumberField)7;
        public const BytesField Body = (BytesField)8;
    }

    internal static class CheckMarker
    {
        public const TextField Gtrid = (TextField)1;
        public const FlagField Probes = (FlagField)2;
    }

    internal static class RenewToken
    {
        public const TextField Token = (TextField)1;
    }

    internal static class Classify
    {
        public const MessageField Blame = (MessageField)1;
    }

    internal static class Request
    {
        public const MessageField Hello = (MessageField)1;
        public const MessageField KeepAlive = (MessageField)2;
        public const MessageField DeleteQueue = (MessageField)11;
        public const MessageField PurgeQueue = (MessageField)12;
        public const MessageField ListQueues = (MessageField)13;
        public const MessageField ShowQueue = (MessageField)14;
        public const MessageField Send = (MessageField)20;
        public const MessageField StageBody = (MessageField)21;
        public const MessageField ShowProducer = (MessageField)22;
        public const MessageField Receive = (MessageField)23;
        public const MessageField Peek = (MessageField)24;
        public const MessageField ReadBody = (MessageField)25;
        public const MessageField OpenExclusive = (MessageField)26;
        public const MessageField CloseExclusive = (MessageField)27;
        public const MessageField BranchStart = (MessageField)30;
        public const MessageField BranchRollback = (MessageField)33;
        public const MessageField BranchEnd = (MessageField)36;
        public const MessageField StopWaiting = (MessageField)38;
        public const MessageField Begin = (MessageField)50;
        public const MessageField Enlist = (MessageField)51;
        public const MessageField Commit = (MessageField)52;
        public const MessageField ReportOutcome = (MessageField)53;
        public const MessageField Rollback = (MessageField)54;
        public const MessageField AskOutcome = (MessageField)55;
        public const MessageField ExportTransaction = (MessageField)56;
        public const MessageField JoinTransaction = (MessageField)57;
        public const MessageField FinishDependent = (MessageField)58;
        public const MessageField AwaitReached = (MessageField)88;
        public const MessageField SetQueue = (MessageField)100;
        public const MessageField AskRoom = (MessageField)101;
        public const MessageField MoveMessage = (MessageField)102;
        public const MessageField PeekBack = (MessageField)106;
        public const MessageField ReceiveAt = (MessageField)107;
        public const MessageField CancelMessage = (MessageField)108;
        public const MessageField ReceiveMany = (MessageField)111;
        public const MessageField PeekNext = (MessageField)113;
        public const MessageField CreateTemporaryQueue = (MessageField)114;
        public const MessageField SendReply = (MessageField)115;
        public const MessageField Subscribe = (MessageField)116;
        public const MessageField Unsubscribe = (MessageField)117;
        public const MessageField ListSubscriptions = (MessageField)118;
        public const MessageField ChangeAccess = (MessageField)120;
        public const MessageField ShowRights = (MessageField)122;
        public const MessageField ListMachines = (MessageField)151;
        public const MessageField FindQueues = (MessageField)152;
        public const MessageField ShowRecipient = (MessageField)170;
        public const MessageField ListSigningKeys = (MessageField)171;
        public const MessageField FindMessages = (MessageField)223;
        public const MessageField ListAnchors = (MessageField)260;
        public const MessageField CheckMarker = (MessageField)262;
        public const MessageField RenewToken = (MessageField)291;
        public const MessageField Classify = (MessageField)400;
    }

    internal static class ClientFrame
    {
        public const NumberField Id = (NumberField)1;
        public const MessageField Request = (MessageField)2;
    }

    internal static class ClientFrames
    {
        public const MessageField Frames = (MessageField)1;
    }

    internal static class Refusal
    {
        public const NumberField Code = (NumberField)1;
        public const TextField Text = (TextField)2;
        public const NumberField Expected = (NumberField)3;
    }

    internal static class Done
    {
        public const TextField Notes = (TextField)1;
    }

    internal static class Welcome
    {
        public const NumberField Version = (NumberField)1;
        public const BytesField ManagerId = (BytesField)2;
        public const NumberField StagingWindow = (NumberField)3;
        public const NumberField KeepAliveMs = (NumberField)4;
        public const TextField Members = (TextField)5;
        public const TextField Leader = (TextField)6;
        public const NumberField HeartbeatMs = (NumberField)7;
        public const TextField Name = (TextField)8;
    }

    internal static class Retry
    {
        public const TextField Error = (TextField)1;
        public const NumberField Failures = (NumberField)2;
        public const NumberField NextTryAtMs = (NumberField)3;
    }

    internal static class Queue
    {
        public const TextField Name = (TextField)1;
        public const NumberField Messages = (NumberField)2;
        public const NumberField Bytes = (NumberField)3;
        public const NumberField Locked = (NumberField)4;
        public const NumberField InDoubt = (NumberField)5;
        public const NumberField MaxAttempts = (NumberField)6;
        public const NumberField MaxAbandoned = (NumberField)7;
        public const NumberField CreatedAtMs = (NumberField)8;
        public const NumberField WaitingReceives = (NumberField)9;
        public const FlagField ExclusiveReader = (FlagField)10;
        public const MessageField Settings = (MessageField)11;
        public const NumberField ModifiedAtMs = (NumberField)12;
        public const NumberField Arrived = (NumberField)13;
        public const NumberField OldestAtMs = (NumberField)14;
        public const FlagField Full = (FlagField)15;
        public const NumberField Scheduled = (NumberField)16;
        public const NumberField Journaled = (NumberField)17;
        public const FlagField Temporary = (FlagField)20;
        public const NumberField Failures = (NumberField)21;
        public const NumberField Unmatched = (NumberField)22;
        public const TextField RetryingId = (TextField)23;
        public const MessageField Retrying = (MessageField)24;
        public const TextField Extent = (TextField)25;
    }

    internal static class Queues
    {
        public const MessageField QueuesField = (MessageField)1;
    }

    internal static class Purged
    {
        public const NumberField Removed = (NumberField)1;
        public const NumberField OnTheirWay = (NumberField)2;
    }

    internal static class MessageIds
    {
        public const TextField First = (TextField)1;
        public const NumberField Count = (NumberField)2;
    }

    internal static class Sent
    {
        public const MessageField Ids = (MessageField)1;
        public const FlagField RepeatedSend = (FlagField)2;
    }

    internal static class Staged
    {
        public const NumberField Body = (NumberField)1;
    }

    internal static class Producer
    {
        public const FlagField Known = (FlagField)1;
        public const NumberField Epoch = (NumberField)2;
        public const NumberField Next = (NumberField)3;
        public const NumberField Mark = (NumberField)4;
    }

    internal static class DeadLetter
    {
        public const TextField Queue = (TextField)1;
        public const TextField Reason = (TextField)2;
        public const TextField Error = (TextField)3;
        public const NumberField DeadAtMs = (NumberField)4;
    }

    internal static class Begun
    {
        public const TextField Gtrid = (TextField)1;
        public const NumberField DeadlineMs = (NumberField)2;
        public const FlagField Held = (FlagField)3;
    }

    internal static class Received
    {
        public const TextField Queue = (TextField)1;
        public const TextField Id = (TextField)2;
        public const MessageField Key = (MessageField)3;
        public const MessageField Properties = (MessageField)4;
        public const BytesField Body = (BytesField)5;
        public const NumberField ApartBody = (NumberField)6;
        public const NumberField BodyLength = (NumberField)7;
        public const NumberField Attempts = (NumberField)8;
        public const NumberField Abandoned = (NumberField)9;
        public const NumberField SentAtMs = (NumberField)10;
        public const NumberField ArrivedAtMs = (NumberField)11;
        public const MessageField DeadLetter = (MessageField)12;
        public const MessageField Begun = (MessageField)13;
        public const NumberField DeliverAtMs = (NumberField)14;
        public const TextField HeldBy = (TextField)15;
        public const NumberField ReceivedAtMs = (NumberField)16;
        public const TextField Transaction = (TextField)17;
        public const TextField OrderKey = (TextField)18;
        public const MessageField Options = (MessageField)19;
        public const TextField AcknowledgmentClass = (TextField)20;
        public const NumberField ClassNumber = (NumberField)21;
        public const TextField Topic = (TextField)22;
        public const NumberField Deliveries = (NumberField)23;
        public const FlagField MaybeRedelivered = (FlagField)24;
        public const MessageField Retry = (MessageField)25;
        public const MessageField Follows = (MessageField)26;
        public const NumberField OldRank = (NumberField)27;
    }

    internal static class NoMessage
    {
        public const TextField HeldUp = (TextField)1;
    }

    internal static class Peeked
    {
        public const MessageField Messages = (MessageField)1;
        public const MessageField Searched = (MessageField)2;
    }

    internal static class BodyPart
    {
        public const BytesField Bytes = (BytesField)1;
    }

    internal static class Script
    {
        public const TextField Settings = (TextField)1;
        public const TextField Begin = (TextField)2;
        public const TextField Open = (TextField)3;
        public const TextField Mark = (TextField)4;
        public const TextField Close = (TextField)5;
        public const TextField Commit = (TextField)6;
        public const TextField Undo = (TextField)7;
        public const TextField RollBack = (TextField)8;
        public const TextField Abort = (TextField)9;
        public const TextField FindMark = (TextField)10;
        public const TextField RequireIdle = (TextField)11;
        public const FlagField Xa = (FlagField)12;
        public const NumberField StatementBytesMax = (NumberField)13;
        public const TextField Send = (TextField)14;
    }

    internal static class Enlisted
    {
        public const MessageField Xid = (MessageField)1;
        public const MessageField Resource = (MessageField)2;
        public const TextField Sql = (TextField)3;
        public const TextField Probe = (TextField)4;
        public const FlagField NeedsClosing = (FlagField)5;
        public const TextField OutageErrors = (TextField)6;
        public const TextField MessageErrors = (TextField)7;
        public const MessageField Script = (MessageField)8;
        public const MessageField ScriptWithoutXa = (MessageField)9;
    }

    internal static class Go
    {
        public const FlagField Verifies = (FlagField)1;
        public const TextField Sql = (TextField)2;
    }

    internal static class TransactionBranch
    {
        public const TextField Resource = (TextField)1;
        public const TextField State = (TextField)2;
        public const TextField Error = (TextField)3;
        public const NumberField Heuristic = (NumberField)4;
    }

    internal static class TransactionOutcome
    {
        public const NumberField Kind = (NumberField)1;
        public const TextField Reason = (TextField)2;
        public const NumberField Heuristic = (NumberField)3;
        public const MessageField Untold = (MessageField)4;
        public const FlagField DatabaseOpen = (FlagField)5;
        public const FlagField RowsStored = (FlagField)6;
        public const MessageField Blame = (MessageField)7;
        public const FlagField Delayed = (FlagField)8;
        public const FlagField Retryable = (FlagField)9;
        public const FlagField Conflict = (FlagField)10;
        public const FlagField EndedByProgram = (FlagField)11;
        public const TextField Advice = (TextField)12;
    }

    internal static class Exported
    {
        public const TextField Token = (TextField)1;
    }

    internal static class JoinedTransaction
    {
        public const TextField Gtrid = (TextField)1;
        public const NumberField Dependent = (NumberField)2;
        public const NumberField RemainingMs = (NumberField)3;
    }

    internal static class Reached
    {
        public const FlagField Pending = (FlagField)1;
        public const TextField Failure = (TextField)2;
        public const TextField Text = (TextField)3;
    }

    internal static class ReceivedMany
    {
        public const MessageField Messages = (MessageField)1;
        public const MessageField Begun = (MessageField)2;
        public const MessageField ReservedIds = (MessageField)3;
    }

    internal static class TemporaryQueue
    {
        public const TextField Name = (TextField)1;
    }

    internal static class Filter
    {
        public const TextField Conditions = (TextField)1;
    }

    internal static class Subscription
    {
        public const TextField Topic = (TextField)1;
        public const TextField Queue = (TextField)2;
        public const MessageField Filters = (MessageField)3;
        public const TextField User = (TextField)4;
        public const TextField State = (TextField)5;
        public const FlagField OnDemand = (FlagField)6;
    }

    internal static class Subscriptions
    {
        public const MessageField SubscriptionsField = (MessageField)1;
        public const NumberField Next = (NumberField)2;
    }

    internal static class RightsLine
    {
        public const TextField Name = (TextField)1;
        public const NumberField Rights = (NumberField)2;
        public const FlagField IsOwner = (FlagField)3;
    }

    internal static class RightsLines
    {
        public const MessageField Lines = (MessageField)1;
    }

    internal static class MachineAddress
    {
        public const TextField Network = (TextField)1;
        public const TextField Url = (TextField)2;
    }

    internal static class Machine
    {
        public const TextField Name = (TextField)1;
        public const BytesField ManagerId = (BytesField)2;
        public const TextField Site = (TextField)3;
        public const TextField HomeSite = (TextField)4;
        public const FlagField Router = (FlagField)5;
        public const TextField InRouters = (TextField)6;
        public const TextField OutRouters = (TextField)7;
        public const MessageField Addresses = (MessageField)8;
        public const TextField Version = (TextField)9;
        public const TextField Key = (TextField)10;
        public const NumberField PublicQueues = (NumberField)11;
        public const NumberField PublishedAtMs = (NumberField)12;
        public const NumberField Connection = (NumberField)13;
        public const FlagField NoRoute = (FlagField)14;
        public const NumberField InTransit = (NumberField)15;
        public const NumberField TransitAgeMs = (NumberField)16;
    }

    internal static class Machines
    {
        public const MessageField MachinesField = (MessageField)1;
        public const TextField Next = (TextField)2;
    }

    internal static class PublicQueue
    {
        public const TextField Name = (TextField)1;
        public const TextField Machine = (TextField)2;
        public const BytesField ManagerId = (BytesField)3;
        public const TextField Site = (TextField)4;
        public const TextField Label = (TextField)5;
        public const TextField Type = (TextField)6;
        public const SignedField BasePriority = (SignedField)7;
        public const BytesField Recipient = (BytesField)8;
    }

    internal static class PublicQueues
    {
        public const MessageField Queues = (MessageField)1;
        public const TextField Next = (TextField)2;
    }

    internal static class Recipient
    {
        public const BytesField PublicKey = (BytesField)1;
        public const FlagField Topic = (FlagField)2;
        public const TextField Order = (TextField)3;
        public const FlagField HasSubscribers = (FlagField)4;
    }

    internal static class SigningKey
    {
        public const TextField Id = (TextField)1;
        public const TextField User = (TextField)2;
        public const BytesField PublicKey = (BytesField)3;
        public const NumberField EndedAtMs = (NumberField)4;
    }

    internal static class SigningKeys
    {
        public const MessageField Keys = (MessageField)1;
        public const NumberField AsOfMs = (NumberField)2;
    }

    internal static class FoundMessage
    {
        public const TextField Queue = (TextField)1;
        public const MessageField Message = (MessageField)2;
    }

    internal static class FoundMessages
    {
        public const MessageField Messages = (MessageField)1;
        public const NumberField Examined = (NumberField)2;
        public const TextField Next = (TextField)3;
    }

    internal static class AnchorSql
    {
        public const TextField Resource = (TextField)1;
        public const TextField Set = (TextField)2;
        public const TextField Unset = (TextField)3;
    }

    internal static class Anchors
    {
        public const MessageField Resources = (MessageField)1;
    }

    internal static class MarkerOpen
    {
        public const TextField Sql = (TextField)1;
    }

    internal static class Reply
    {
        public const MessageField Refusal = (MessageField)1;
        public const MessageField Done = (MessageField)2;
        public const MessageField Welcome = (MessageField)3;
        public const MessageField Queues = (MessageField)10;
        public const MessageField Purged = (MessageField)12;
        public const MessageField Sent = (MessageField)20;
        public const MessageField Staged = (MessageField)21;
        public const MessageField Producer = (MessageField)22;
        public const MessageField Received = (MessageField)23;
        public const MessageField NoMessage = (MessageField)24;
        public const MessageField Peeked = (MessageField)25;
        public const MessageField BodyPart = (MessageField)26;
        public const MessageField Begun = (MessageField)50;
        public const MessageField Enlisted = (MessageField)51;
        public const MessageField Go = (MessageField)52;
        public const MessageField Outcome = (MessageField)53;
        public const MessageField Exported = (MessageField)56;
        public const MessageField JoinedTransaction = (MessageField)57;
        public const MessageField Reached = (MessageField)88;
        public const MessageField ReceivedMany = (MessageField)111;
        public const MessageField TemporaryQueue = (MessageField)114;
        public const MessageField Subscriptions = (MessageField)118;
        public const MessageField Rights = (MessageField)122;
        public const MessageField Machines = (MessageField)151;
        public const MessageField PublicQueues = (MessageField)152;
        public const MessageField Recipient = (MessageField)170;
        public const MessageField SigningKeys = (MessageField)171;
        public const MessageField FoundMessages = (MessageField)223;
        public const MessageField Anchors = (MessageField)260;
        public const MessageField MarkerOpen = (MessageField)262;
    }

    internal static class ServerFrame
    {
        public const NumberField Id = (NumberField)1;
        public const MessageField Reply = (MessageField)2;
    }

    internal static class ServerFrames
    {
        public const MessageField Frames = (MessageField)1;
    }

    internal static class BlameKind
    {
        public const int None = 0;
        public const int Message = 1;
        public const int Reject = 2;
        public const int Unknown = 3;
        public const int Outage = 4;
    }

    internal static class DatabaseErrorCondition
    {
        public const int Answered = 0;
        public const int Connection = 1;
        public const int Timeout = 2;
        public const int BadValue = 3;
        public const int Oversized = 4;
        public const int Conflict = 5;
        public const int Schema = 6;
    }

    internal static class DatabaseErrorStep
    {
        public const int Work = 0;
        public const int Open = 1;
        public const int Close = 2;
        public const int Commit = 3;
        public const int RollBack = 4;
    }

    internal static class EnlistMarker
    {
        public const int Last = 0;
        public const int Joined = 1;
        public const int Within = 2;
    }

    internal static class RefusalCode
    {
        public const int Unspecified = 0;
        public const int Invalid = 1;
        public const int QueueNotFound = 2;
        public const int QueueExists = 3;
        public const int SharingViolation = 4;
        public const int TransactionNotActive = 5;
        public const int RolledBack = 6;
        public const int DuplicateXid = 7;
        public const int TooMuch = 8;
        public const int NoSpace = 9;
        public const int InDoubt = 10;
        public const int ProducerFenced = 11;
        public const int ProducerGap = 12;
        public const int ProducerUnknown = 13;
        public const int NotFound = 14;
        public const int Resource = 15;
        public const int CommitUnderWay = 16;
        public const int DatabaseDisagrees = 17;
        public const int Unknown = 18;
        public const int NotLeader = 19;
        public const int Stopping = 20;
        public const int NotHere = 21;
        public const int ProducerDiverged = 22;
        public const int QueueFull = 23;
        public const int TooLarge = 24;
        public const int Closed = 25;
        public const int IdUsed = 26;
        public const int NoDirectory = 45;
        public const int NotFounder = 46;
        public const int DirectoryConflict = 47;
        public const int JoinFailed = 48;
        public const int AccessDenied = 60;
        public const int BadSignature = 64;
        public const int BadEncryption = 65;
        public const int HeuristicCommit = 70;
        public const int HeuristicRollback = 71;
        public const int TokenInvalid = 72;
        public const int MarkerAbsent = 73;
        public const int SelectorInvalid = 74;
    }

    internal static class TransactionOutcomeKind
    {
        public const int Undecided = 0;
        public const int Committed = 1;
        public const int RolledBack = 2;
        public const int Heuristic = 3;
        public const int Forgotten = 4;
    }

    internal static class Heuristic
    {
        public const int None = 0;
        public const int Commit = 1;
        public const int Rollback = 2;
        public const int Mixed = 3;
        public const int Hazard = 4;
    }

    internal static class MachineConnection
    {
        public const int None = 0;
        public const int Connecting = 1;
        public const int Connected = 2;
        public const int Down = 3;
    }
}
