//! The queue manager's requests, responses and refusals.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::limits::{DELAY_MAX, TEMPORARY_QUEUES_MAX, TEMPORARY_QUOTA_MAX};
use handfast_protocol::{
    AcknowledgmentClass, DeadLetterReason, DeliveryOptions, Message, MessageId, Outcome, PrepareVote, Priority,
    ProducerName, ProducerSequence, Properties, QueueName, RemoteName, RequestId, RollbackReason, Settings, Timestamp,
    UserId, Xid, exact_byte_count,
};

use super::batches::Batch;
use super::branch::envelope_bytes;
use super::key_list::KeyView;
use super::limits::STAGED_RECORD_BYTES;
use super::moves::MoveTarget;
use super::remotes::{Incoming, Taken};
use super::replies::NewReply;
use super::return_paths::SourceName;
use super::search::QueueSearch;
use super::subscriptions::SubscriptionRequest;
use crate::remote::Refusal;
use crate::state::{DeadLetterGroup, ProducerPlace, Settled};
use crate::{Blame, BodyId, GroupId, Load, MessageKey, Refused, SettingsInForce, Tally};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    CreateQueue {
        name: QueueName,
        settings: Arc<SettingsInForce>,
    },
    /// Creates a queue that is deleted with the connection. `name` is random. -> [`Response::TemporaryQueue`]
    CreateTemporaryQueue {
        name: QueueName,
        changes: Settings,
    },
    /// Changes the settings that `changes` names.
    SetQueue {
        name: QueueName,
        changes: Settings,
    },
    /// Deletes the queue. Its messages are discarded with `discard`, and otherwise go to the dead-letter queue (P27).
    DeleteQueue {
        name: QueueName,
        discard: bool,
        /// Allows the delete even if the queue's journal has messages, which are discarded.
        journal: bool,
    },
    /// Purges the messages that are in the queue now. The response is sent when all steps are complete (P27).
    Purge {
        name: QueueName,
        to_dead_letter: bool,
    },
    Subscription(Box<SubscriptionRequest>),
    ListQueues,
    /// Returns one page of the queues that match a search.
    FindQueues(QueueSearch),
    ShowQueue {
        name: QueueName,
    },
    /// Moves the queue's current messages, or the first `count`, to `to`. Locked messages are not moved.
    MoveQueue {
        name: QueueName,
        to: QueueName,
        count: Option<u64>,
        /// Moves only messages that arrived at or after `since` and before `before`.
        since: Option<Timestamp>,
        before: Option<Timestamp>,
    },

    /// Sends all of `messages` atomically. Without `xid`, the send is its own transaction.
    Send {
        xid: Option<Xid>,
        producer: Option<ProducerSequence>,
        messages: Vec<NewMessage>,
    },
    /// A pipelined send outside a transaction: the client does not wait for each response. After refusing one send of a
    /// pipeline, the server refuses all later ones (Q5).
    SendPipelined {
        line: u64,
        messages: Vec<NewMessage>,
    },
    /// An idempotent send outside a transaction. Repeating the same send with the same `id` returns the original
    /// message ids (Q20).
    SendOnce {
        id: ProducerName,
        messages: Vec<NewMessage>,
    },
    /// A send outside a transaction that may be acknowledged before it is durable (Q21).
    SendExpress {
        messages: Vec<NewMessage>,
    },
    /// Replies to a message that the branch has received. -> [`Response::Sent`], without an id if that message has no
    /// response queue
    SendReply(Box<NewReply>),
    /// Waits until the queue has capacity for `load`, and reserves it briefly for a send on the same connection.
    /// Refused as full if `wait` elapses first.
    ReserveCapacity {
        queue: QueueName,
        load: Load,
        wait: Duration,
    },
    /// Waits until a message that this connection sent with `await_reached` is in its queue, or has failed to get
    /// there. -> [`Response::Reached`]
    AwaitReached {
        id: MessageId,
        wait: Duration,
    },
    /// Uploads part of a body that is too large for one frame. A later send on the same connection references the body
    /// (P26). `body: None` starts a new body, whose id is in the response.
    StageBody {
        body: Option<BodyId>,
        bytes: Bytes,
    },
    /// Returns a producer's epoch and next expected sequence (P24), or `None` if the producer is unknown.
    ShowProducer {
        producer: ProducerName,
    },

    /// Receives one message. With `xid`, the message is locked for the branch; without, it is consumed immediately.
    Receive {
        xid: Option<Xid>,
        queue: QueueName,
        wait: Duration,
    },
    /// Waits for one message, and also receives those that are available behind it. -> [`Response::ReceivedMany`]
    ReceiveMany {
        xid: Xid,
        queue: QueueName,
        wait: Duration,
        batch: Batch,
    },
    /// Ends a waiting receive or peek of the same connection, as if its time were up.
    StopWaiting {
        request: RequestId,
    },
    /// Lists up to `limit` keys of a keyed queue whose first message follows the sequence `after`. With `blocked`, keys
    /// whose first message is receivable are omitted. -> [`Response::Keys`]
    ListKeys {
        queue: QueueName,
        blocked: bool,
        after: Option<u64>,
        limit: usize,
    },
    /// Receives the message at this position (priority level and sequence).
    ReceiveAt {
        xid: Xid,
        queue: QueueName,
        place: (u8, u64),
    },
    /// Cancels a scheduled message in the queue's `+later` part. The message is removed when the branch commits.
    Cancel {
        xid: Xid,
        queue: QueueName,
        id: MessageId,
    },
    /// Moves a message that the branch has received to another queue, or dead-letters it, when the branch commits.
    MoveReceived {
        xid: Xid,
        id: MessageId,
        from: MessageKey,
        way: MoveTarget,
    },
    /// Returns up to `limit` messages that follow `after`, with bodies truncated to `body_bytes`. Messages that
    /// transactions hold are included only with `held`.
    Peek {
        queue: QueueName,
        after: Option<MessageKey>,
        limit: usize,
        body_bytes: usize,
        held: bool,
    },
    /// Like `Peek`, for the messages just before a position, in queue order.
    PeekBack {
        queue: QueueName,
        /// Priority level and sequence.
        before: (u8, u64),
        limit: usize,
        body_bytes: usize,
        held: bool,
    },
    /// Like `Peek` for one message, but waits if there is none. The page is empty when the wait ends without one.
    PeekNext {
        queue: QueueName,
        after: Option<MessageKey>,
        held: bool,
        wait: Duration,
    },
    /// Like `Peek`, for the dead letters that came from these queues (S12). -> [`Response::Peeked`]
    PeekDeadLettersOf {
        /// The source queues, each with its creation time.
        origins: BTreeMap<QueueName, Timestamp>,
        after: Option<MessageKey>,
        limit: usize,
        body_bytes: usize,
    },
    /// Reads one part of an out-of-line body of a received or peeked message.
    ReadBody {
        body: BodyId,
        part: u32,
    },
    /// Makes the connection the queue's exclusive reader (P23). If the queue already has one, the request waits up to
    /// its timeout and is then refused with `SharingViolation`.
    OpenExclusive {
        queue: QueueName,
        wait: Duration,
    },
    CloseExclusive {
        queue: QueueName,
    },

    // XA verbs (XA+ 2.3), for branches of other coordinators.
    Start {
        xid: Xid,
        timeout: Duration,
    },
    /// Associates the connection with an active or ended branch (TMJOIN, TMRESUME).
    Join {
        xid: Xid,
    },
    /// Ends the connection's association (TMSUCCESS, TMSUSPEND). A branch without any accepts no operations. It can
    /// still time out until it is prepared.
    End {
        xid: Xid,
    },
    Prepare {
        xid: Xid,
    },
    /// With `one_phase` it commits an ended branch, otherwise a prepared one.
    Commit {
        xid: Xid,
        one_phase: bool,
    },
    /// `blame`: the cause of the failure, if it counts against the received messages (P22).
    Rollback {
        xid: Xid,
        blame: Option<Blame>,
    },
    /// Lists at most `limit` prepared or forced branches that follow `after`.
    Recover {
        /// Omits the branches of other users.
        of: Option<UserId>,
        after: Option<Xid>,
        limit: usize,
    },
    Forget {
        xid: Xid,
    },
    /// An operator's decision about a branch (P104). Without an `outcome`, its heuristic record is deleted. ->
    /// [`Response::Forced`] or [`Response::Done`]
    Resolve {
        xid: Xid,
        outcome: Option<Outcome>,
        force: bool,
    },

    /// Looks up a dead letter by message id. -> [`Response::Peeked`]
    ShowDeadLetter {
        id: MessageId,
    },
    ReturnDeadLetters {
        ids: Vec<MessageId>,
        to: Option<QueueName>,
    },
    ListGroups,
    /// Returns all dead letters of the group to their source queues, or to `to`.
    ReturnGroup {
        group: GroupId,
        to: Option<QueueName>,
    },
    DiscardGroup {
        group: GroupId,
    },

    /// Delivers messages from another queue manager. `denied` is set if the source may not send to this queue. ->
    /// [`Response::Taken`]
    TakeIn {
        incoming: Box<Incoming>,
        denied: Option<Refusal>,
        /// Set if a message names a queue of its source.
        source_name: Option<SourceName>,
    },
}

/// A message as submitted by its sender.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewMessage {
    pub queue: QueueName,
    pub properties: Properties,
    pub body: NewBody,
    /// The earliest time at which the message can be received. `None` means immediately.
    pub deliver: Option<Deliver>,
    pub order_key: Option<String>,
    pub options: Option<Box<DeliveryOptions>>,
    /// See [`crate::More::may_reply`]. The caller sets it when it checks permissions.
    pub may_reply: bool,
}

/// When a scheduled message becomes receivable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deliver {
    /// A delay after the send, by the server's clock.
    After(Duration),
    At(Timestamp),
}

impl Deliver {
    /// The delivery time, or `None` if it is not in the future.
    pub(super) fn future_time(self, now: Timestamp) -> Option<Timestamp> {
        let at = match self {
            Deliver::After(duration) => now.after(duration),
            Deliver::At(at) => at,
        };
        (at > now).then_some(at)
    }
}

impl NewMessage {
    /// Roughly the memory that the message takes until it is written.
    pub fn bytes(&self) -> usize {
        let inline = match &self.body {
            NewBody::Inline(bytes) => bytes.len(),
            NewBody::Staged(_) => 0,
        };
        self.envelope_bytes() + inline
    }

    pub(super) fn envelope_bytes(&self) -> usize {
        let options = self.options.as_deref().map_or(0, DeliveryOptions::size);
        envelope_bytes(&self.properties) + self.order_key.as_ref().map_or(0, String::len) + options
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NewBody {
    Inline(Bytes),
    /// A body that was staged earlier on the same connection. The leader knows its length.
    Staged(BodyId),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Response {
    Done,
    Queues(Vec<QueueView>),
    /// `all` counts the queues that the user may see, and `found` those that match the search.
    Found {
        all: usize,
        found: usize,
        page: Vec<QueueView>,
    },
    Queue(Box<QueueView>),
    TemporaryQueue(QueueName),
    /// `on_their_way` counts messages that were in flight to a remote and may still arrive.
    Purged {
        removed: u64,
        on_their_way: u64,
    },
    /// `held` counts messages that were not moved, usually because they are locked.
    Moved {
        moved: u64,
        held: u64,
    },
    Sent {
        ids: Vec<MessageId>,
        repeated: bool,
    },
    /// `None` if the wait ended first.
    Reached(Option<Settled>),
    Staged {
        body: BodyId,
    },
    Producer(ProducerPlace),
    UnknownProducer,
    Received(Box<Received>),
    /// At least one message.
    ReceivedMany(Vec<Received>),
    /// `next` is the `after` of the next page, if there may be one.
    Keys {
        keys: Vec<KeyView>,
        next: Option<u64>,
    },
    /// The wait ended without a message.
    NoMessage,
    Peeked(Vec<Received>),
    /// `older` counts dead letters that predate grouping and belong to no group.
    Groups {
        /// Each group with the queue that stores its dead letters.
        groups: Vec<(GroupId, DeadLetterGroup, QueueName)>,
        older: u64,
    },
    BodyPart(Bytes),
    Voted(PrepareVote),
    Branches(Vec<Xid>),
    /// An operator has completed a prepared branch.
    Forced {
        xid: Xid,
        outcome: Outcome,
    },
    Taken(Box<Taken>),
}

/// A message handed to a reader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Received {
    pub key: MessageKey,
    pub queue: QueueName,
    /// The body is empty if it is stored out of line. Read it with [`Request::ReadBody`].
    pub message: Message,
    pub apart: Option<(BodyId, u64)>,
    /// The length of the whole body, also if it is stored out of line or a peek has truncated it.
    pub body_length: u64,
    /// In a peek, the transaction that holds the message.
    pub held_by: Option<Xid>,
    /// The time at which the message becomes or became receivable.
    pub deliver_at: Option<Timestamp>,
    /// In a journal: the time at which the message was received, and the transaction that received it.
    pub journaled: Option<(Timestamp, String)>,
    /// The topic that made this copy.
    pub topic: Option<Box<QueueName>>,
    pub order_key: Option<String>,
    pub options: Option<Box<DeliveryOptions>>,
    /// Set if the message is an acknowledgment.
    pub class: Option<AcknowledgmentClass>,
}

/// A queue as `queue show` prints it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueView {
    pub name: QueueName,
    pub settings: Arc<SettingsInForce>,
    pub created_at: Timestamp,
    pub modified_at: Timestamp,
    /// The number of messages, including locked and held ones.
    pub messages: u64,
    pub bytes: u64,
    /// The messages in its parts `+later` and `+journal`.
    pub scheduled: u64,
    pub journaled: u64,
    /// The total number of messages that ever entered the queue.
    pub arrived: u64,
    /// The arrival time of the oldest message. Omitted when all queues are listed.
    pub oldest: Option<Timestamp>,
    /// The queue has no capacity for another message.
    pub full: bool,
    /// Locked by active branches.
    pub locked: u64,
    /// Locked by prepared branches, or held behind a branch that has not yet acknowledged (P10).
    pub in_doubt: u64,
    pub waiting_receives: u64,
    pub exclusive_reader: bool,
    pub temporary: bool,
    /// Counters since the start of the epoch.
    pub tally: Tally,
}

/// A quota that a queue has reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QueueLimit {
    Bytes(u64),
    Messages(u64),
}

impl QueueLimit {
    /// Formats the flag that would double the quota, or raise it to what `load` needs.
    fn raised(self, load: Load) -> String {
        match self {
            QueueLimit::Bytes(limit) => {
                let enough = limit.saturating_mul(2).max(load.bytes);
                format!("--quota {}", exact_byte_count(enough).replace(' ', "").replace("bytes", ""))
            }
            QueueLimit::Messages(limit) => {
                format!("--quota-messages {}", limit.saturating_mul(2).max(load.messages))
            }
        }
    }
}

impl fmt::Display for QueueLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            QueueLimit::Bytes(limit) => f.write_str(&exact_byte_count(*limit)),
            QueueLimit::Messages(1) => f.write_str("1 message"),
            QueueLimit::Messages(limit) => write!(f, "{limit} messages"),
        }
    }
}

impl RequestRefused {
    /// Whether the same send may succeed once capacity is freed.
    pub fn is_full(&self) -> bool {
        matches!(self, RequestRefused::QueueFull { .. } | RequestRefused::ServerFull { .. })
    }
}

/// Formats a position for users, as priority and sequence.
fn place(key: &MessageKey) -> String {
    format!("{}.{}", Priority::HIGHEST.get().saturating_sub(key.priority_level), key.sequence)
}

/// The reason why a request was refused. Each variant is final for the request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestRefused {
    #[error("queue {name} does not exist; create it with: handfast queue create {name}")]
    QueueNotFound { name: QueueName },
    #[error("{name} has never contained a message")]
    PartUnused { name: QueueName },
    #[error("there is no remote {remote}; add it with: handfast remote add {remote} URL")]
    NoRemote { remote: RemoteName },
    #[error("{name} is forwarded to {remote}; receive it there: handfast --server {address} receive {queue}")]
    SentOn { name: QueueName, queue: QueueName, remote: RemoteName, address: String },
    #[error(
        "this needs feature level {level}, which is in force once all members of the cluster run a version that has it \
         and are reachable; see: handfast member list"
    )]
    NeedsLevel { level: u16 },
    #[error("acknowledgments cannot go to {name}; name an ordinary queue of this server")]
    NoAcknowledgmentQueue { name: QueueName },
    #[error("only a send without a transaction, a producer or an idempotency key can wait to reach its queue")]
    AwaitCombined,
    #[error("message {id} is not awaited: it was not sent on this connection with that option, or has been reported")]
    NotFollowed { id: MessageId },
    #[error("the way back for responses and acknowledgments cannot be opened: {reason}")]
    NoWayBack { reason: String },
    #[error("a queue of remote {remote} must be created there: handfast --server {address} queue create {queue}")]
    CreatedThere { queue: QueueName, remote: RemoteName, address: String },
    #[error("{name} belongs to remote {remote} and is deleted with it: handfast remote remove {remote}")]
    GoesWithRemote { name: QueueName, remote: RemoteName },
    #[error(
        "a transaction can send at most {messages} messages or {} to one remote queue; use several \
         transactions", exact_byte_count(*bytes)
    )]
    BundleTooLarge { messages: u64, bytes: u64 },
    #[error("queue {name} is locked by an exclusive reader")]
    SharingViolation { name: QueueName },
    #[error("transaction {xid} is not active here; it has ended, timed out or was never started")]
    TransactionNotActive { xid: Xid },
    #[error("transaction {xid} was rolled back: {reason}")]
    RolledBack { xid: Xid, reason: RollbackReason },
    #[error("transaction {xid} already exists")]
    DuplicateXid { xid: Xid },
    #[error("the transaction contains an invalid message: {0}")]
    Message(#[from] handfast_protocol::MessageInvalid),
    #[error("transaction {xid} is not prepared; prepare it first, or commit it in one phase")]
    NotPrepared { xid: Xid },
    /// XAER_PROTO: the branch's client may still be adding work.
    #[error("transaction {xid} has not been ended here; end the branch before committing it")]
    NotEnded { xid: Xid },
    #[error("transaction {xid} is already prepared and cannot be committed in one phase")]
    PreparedAlready { xid: Xid },
    #[error("a branch cannot have the format id -1 or an empty gtrid, which denote the null xid")]
    NullXid,
    #[error("{limit} connections are associated with transaction {xid}, which is the limit; end one association first")]
    TooManyAssociations { xid: Xid, limit: usize },
    #[error("transaction {xid} was {outcome} by an operator; reconcile the data, and then forget the transaction")]
    Heuristic { xid: Xid, outcome: Outcome },
    #[error(
        "transaction {xid} is prepared for another coordinator, and a decision that contradicts it loses messages or \
         processes them twice; resolve it there, or add --force if that coordinator has lost its log for good"
    )]
    NeedsForce { xid: Xid },
    #[error("transaction {xid} is not prepared, so an operator can only roll it back")]
    OnlyRollback { xid: Xid },
    #[error("transaction {xid} not found; see: handfast transaction list")]
    BranchNotFound { xid: Xid },
    #[error("transaction {xid} has no heuristic outcome to forget; see: handfast transaction list")]
    NothingToForget { xid: Xid },
    #[error(
        "a producer sequence cannot be used inside transaction {xid}; a transaction already commits at most \
         once"
    )]
    ProducerInTransaction { xid: Xid },
    #[error(
        "the server has reached its memory limit for open transactions ({limit} bytes); commit some and try \
         again"
    )]
    TooMuchActive { limit: usize },
    #[error("open transactions and body uploads have reached the server's staging limit ({} records); commit some \
         and try again", limit / STAGED_RECORD_BYTES)]
    TooMuchStaged { limit: usize },
    #[error("transaction {xid} exceeds the size limit of {limit} bytes; split it into smaller transactions")]
    TransactionTooLarge { xid: Xid, limit: usize },
    #[error(
        "the request contains {count} messages, but the limit is {limit}; use a transaction or several \
         requests"
    )]
    TooManyMessages { count: usize, limit: usize },
    #[error("the messages in the request take {bytes} bytes excluding their bodies, but the limit is {limit}")]
    SendTooLarge { bytes: usize, limit: usize },
    #[error("the server has used all message ids of the current epoch; restart it to begin a new epoch")]
    OrdinalsUsedUp,
    #[error(
        "the body has at least {bytes} bytes, but this server accepts at most {limit}; raise the limit with: \
         handfast serve --max-body SIZE"
    )]
    BodyTooLarge { bytes: usize, limit: usize },
    #[error(
        "the server has no disk space left for new messages; receives and commits still work. It reserves {} \
         MiB: free some disk space, or restart it with a smaller reserve: handfast serve --reserve SIZE. \
         Sends resume with more than {} MiB free",
        reserve >> 20, reserve.saturating_add(super::limits::space_margin(*reserve)).div_ceil(1 << 20)
    )]
    NoSpace { reserve: u64 },
    #[error(
        "the server is low on disk space and reserves the rest for local queues; sends to remotes resume with \
         more than {} MiB free", reserve.saturating_mul(2).saturating_add(super::limits::space_margin(*reserve)).div_ceil(1 << 20)
    )]
    NoSpaceForRemotes { reserve: u64 },
    #[error("queue {name} is full ({limit}); wait with --wait 30s, or: handfast queue set {name} {}", limit.raised(Load::default()))]
    QueueFull { name: QueueName, limit: QueueLimit },
    #[error("the server is full ({}); wait with --wait 30s, or restart it with a higher limit: handfast serve \
         --max-stored SIZE", exact_byte_count(*limit))]
    ServerFull { limit: u64 },
    #[error("this send can never fit into queue {name}, whose quota is {limit}; send less at a time, or: handfast \
         queue set {name} {}", limit.raised(*load))]
    NeverFits { name: QueueName, limit: QueueLimit, load: Load },
    #[error("the body has {bytes} bytes, but queue {name} accepts at most {}; raise the limit with: handfast \
         queue set {name} --max-body SIZE", exact_byte_count(*limit))]
    AboveMaxBody { name: QueueName, bytes: u64, limit: u64 },
    #[error("queue {name} is closed to sends; open it with: handfast queue set {name} --closed none")]
    QueueClosed { name: QueueName },
    #[error("message {} of queue {name} is held by transaction {xid}", place(key))]
    HeldBy { name: QueueName, key: MessageKey, xid: Xid },
    #[error(
        "message {} of queue {name} waits for an earlier message of its key; see: handfast queue keys {name}",
        place(key)
    )]
    BehindKey { name: QueueName, key: MessageKey },
    #[error("queue {name} is not ordered by key; while it is empty, run: handfast queue set {name} --order key")]
    NotKeyed { name: QueueName },
    #[error("{name} cannot be ordered by key; set the order on the queue from which the messages are consumed")]
    NeverKeyed { name: QueueName },
    #[error("{id} is not scheduled in {name}: it has already been delivered, or was never scheduled there")]
    NotWaiting { name: QueueName, id: MessageId },
    #[error(
        "a scheduled message for a remote is forwarded immediately and waits at {remote}; once it has \
         arrived, cancel it there: handfast --server {address} cancel {queue} {id}"
    )]
    CancelAtRemote { queue: QueueName, remote: RemoteName, address: String, id: MessageId },
    #[error("a message can be scheduled at most {} days ahead", DELAY_MAX.as_secs() / 86_400)]
    TooLate,
    #[error("queue {name} has no message at {}; see: handfast peek {name} --places", place(key))]
    NotAt { name: QueueName, key: MessageKey },
    #[error("queue {name} is closed to receives; open it with: handfast queue set {name} --closed none")]
    ClosedToReceives { name: QueueName },
    #[error("message {id} was not received in this transaction")]
    NotReceived { id: MessageId },
    #[error("message {id} was already moved or rejected in this transaction")]
    MovedAlready { id: MessageId },
    #[error("message {id} is already a dead letter and cannot be rejected; move it or consume it")]
    AlreadyDeadLetter { id: MessageId },
    #[error("the connection has {TEMPORARY_QUEUES_MAX} temporary queues; delete one first")]
    TooManyTemporary,
    #[error(
        "a temporary queue has a quota of at most {}, and no journal, dead-letter queue or form; create an ordinary \
         queue for these settings",
        exact_byte_count(TEMPORARY_QUOTA_MAX)
    )]
    NotForTemporary,
    #[error("the source and the destination are both {name}")]
    ThereAlready { name: QueueName },
    #[error("the dead-letter queue accepts every dead letter and cannot have a quota")]
    DeadLetterQuota,
    #[error("{name} has {messages} messages; delete them too with --journal")]
    HasJournal { name: QueueName, messages: u64 },
    #[error("message {id} is in a journal and cannot be dead-lettered; move it or consume it")]
    InJournal { id: MessageId },
    #[error("dead letters of queue {name} cannot go to {to}")]
    InvalidDeadLetterQueue { name: QueueName, to: QueueName },
    #[error("too many requests are waiting on queue {name} (limit {limit})")]
    TooManyWaiting { name: QueueName, limit: usize },
    #[error(
        "you already have {limit} waiting receives; the other half of the server's limit is reserved for \
         other users"
    )]
    TooManyWaits { limit: usize },
    #[error(
        "the next {others} dead letters belong to queues that you have no permission to view; an \
         administrator can grant it: handfast user grant NAME PeekDeadLetter"
    )]
    BehindOthers { others: usize },
    #[error("an earlier message from the same client was refused, so this one is refused to preserve the order")]
    BehindRefused,
    #[error("too many purges or deletes of queue {name} are in progress (limit {limit}); wait for some to finish")]
    TooManyRemovals { name: QueueName, limit: usize },
    #[error("body {body:?} is not staged on this connection")]
    BodyNotStaged { body: BodyId },
    #[error("the body of message {id} has {bytes} bytes and must be read in parts; receive it in a transaction")]
    BodyApart { id: MessageId, bytes: u64 },
    #[error("no dead letter {id} exists")]
    DeadLetterNotFound { id: MessageId },
    #[error("dead letter {id} is locked by a transaction; try again after that transaction has ended")]
    DeadLetterLocked { id: MessageId },
    #[error("source queue {name} of dead letter {id} no longer exists; specify another queue with --to")]
    OriginGone { id: MessageId, name: QueueName },
    #[error("there is no group {group} of dead letters; see: handfast dead-letter groups")]
    GroupNotFound { group: GroupId },
    #[error("reason {reason} cannot be used here")]
    Reason { reason: DeadLetterReason },
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The leadership ended before the result was known. The request may have taken effect.
    #[error("the server restarted before it could say whether this was done")]
    Unknown,
}
