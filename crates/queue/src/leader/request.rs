//! The queue manager's requests and responses.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use handfast_protocol::{
    AbortCause, AcknowledgmentClass, BranchCommit, CommitResult, DeliveryOptions, EncodedKey, Message, MessageId,
    Order, Outcome, PrepareVote, ProducerName, ProducerSequence, Properties, QueueName, RequestId, Selector, Settings,
    Timestamp, UserId, Xid,
};

use super::batches::Batch;
use super::branch::envelope_bytes;
use super::extents::{Extent, GroupPart};
use super::key_list::KeyView;
use super::moves::MoveTarget;
use super::remotes::{Incoming, Taken};
use super::replies::NewReply;
use super::retries::Retry;
use super::return_paths::SourceName;
use super::search::QueueSearch;
use super::stalls::{Stall, StallReport};
use super::subscriptions::SubscriptionRequest;
use crate::remote::Refusal;
use crate::state::{DeadLetterGroup, ProducerPlace, Settled};
use crate::{Blame, BodyId, GroupId, Load, MessageKey, QueueId, SettingsInForce, SignatureCheck, Tally};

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
    /// Changes the settings that `changes` names, unless that would remove messages from the journal at once.
    SetQueue {
        name: QueueName,
        changes: Settings,
    },
    /// Like `SetQueue`, without that exception.
    SetQueueTrimming {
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
        within: Option<Box<Extent>>,
    },
    /// Discards one message that is not locked.
    RemoveMessage {
        id: MessageId,
        /// The queue, and the priority level and sequence in it. `None` for a dead letter, which is found by its id.
        place: Option<(QueueName, (u8, u64))>,
    },
    Subscription(Box<SubscriptionRequest>),
    /// Changes all these subscriptions in one step. -> [`Response::Done`]
    SetFilters(Vec<super::SubscriptionFilters>),
    ListQueues,
    /// Returns one page of the queues that match a search.
    FindQueues(QueueSearch),
    ShowQueue {
        name: QueueName,
    },
    /// -> [`Response::Recipient`]
    ShowRecipient {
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
        /// In a journal, moves only the messages that these transactions have received (P148).
        received_by: Option<Box<[handfast_protocol::GlobalId]>>,
        /// From a journal: the transactions that receive the messages from `to` commit without their sends (Q61).
        discard_sends: bool,
        within: Option<Box<Extent>>,
    },
    Replay(Box<super::ReplayRequest>),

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
    /// message ids (Q20). A `line` other than 0 is its pipeline, as for [`Self::SendPipelined`].
    SendOnce {
        id: ProducerName,
        line: u64,
        messages: Vec<NewMessage>,
    },
    /// An idempotent send in a transaction, whose commit takes the `id` (Q50).
    SendOnceIn {
        xid: Xid,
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
        /// The body is for a rejected send (P120).
        rejected: bool,
    },
    /// Reads one part of a body that the connection has staged, so that the server can verify its signature. The last
    /// part is shorter than the others, and may be empty. -> [`Response::BodyPart`]
    ReadStagedBody {
        body: BodyId,
        part: u32,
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
        /// Passes a failed message without a key, instead of waiting for it (Q31).
        passes_failed: bool,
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
    /// Replaces the report of a queue's consumer. -> [`Response::Stalls`] with that report
    ReportStall(Box<StallReport>),
    /// Lists the stalled queues, or returns one queue's report with its checkpoint. -> [`Response::Stalls`]
    ListStalls {
        queue: Option<QueueName>,
    },
    /// Ends the retry delays of a queue's messages. -> [`Response::Retried`]
    RetryNow {
        queue: QueueName,
    },
    /// Dead-letters all of these stalled messages, or none.
    RejectStalled {
        queue: QueueName,
        ids: BTreeSet<MessageId>,
        /// Whether a held message is dead-lettered when it returns. The response is then an empty `Stalls`.
        on_return: bool,
    },
    /// Receives the message at this position (priority level and sequence).
    ReceiveAt {
        xid: Xid,
        queue: QueueName,
        place: (u8, u64),
    },
    /// Removes sends from the branch (Q60). Other ids are ignored.
    DiscardSends {
        xid: Xid,
        ids: Vec<MessageId>,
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
    /// transactions hold are included only with `held`. With a selector, the response can be [`Response::Searched`].
    Peek {
        queue: QueueName,
        selector: Option<Selector>,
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
        /// Shows what a receive in order would get.
        in_order: bool,
    },
    /// Like `Peek`, for the dead letters that came from these queues (S12). -> [`Response::Peeked`]
    PeekDeadLettersOf {
        /// The source queues, each with its creation time.
        origins: BTreeMap<QueueName, Timestamp>,
        selector: Option<Selector>,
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
    /// Commits prepared branches in this order, and releases held ones (P19, P200). A refusal is that of the first
    /// branch. -> [`Response::Committed`]
    CommitMany {
        commits: Vec<BranchCommit>,
    },
    /// `blame`: the cause of the failure, if it counts against the received messages (P22).
    Rollback {
        xid: Xid,
        blame: Option<Blame>,
    },
    /// A rollback by a Handfast coordinator, which knows the cause (P117).
    Abort {
        xid: Xid,
        cause: AbortCause,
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
    /// Leaves the sends with these rows out of a prepared branch's commit (P251). Another branch is ignored.
    UndoSends {
        xid: Xid,
        rows: BTreeSet<u32>,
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
    /// Removes all producers and idempotency keys. It has no form on the wire: only the reset of a test server makes it.
    ForgetSenders,
    /// Returns dead letters of the group to their source queues, or to `to`.
    ReturnGroup {
        group: GroupId,
        to: Option<QueueName>,
        part: GroupPart,
    },
    DiscardGroup {
        group: GroupId,
        part: GroupPart,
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
    pub signature: SignatureCheck,
    /// `None` lets the leader assign an id.
    pub reserved_id: Option<MessageId>,
    /// The number of its send row (P250). It has no effect outside of a transaction.
    pub send_row: Option<NonZeroU32>,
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
    pub(super) fn future_time(self, now: Timestamp, date_offset: Duration) -> Option<Timestamp> {
        let at = match self {
            Deliver::After(duration) => now.after(duration),
            Deliver::At(at) => at.after(date_offset),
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
    Replayable(Vec<super::Replayable>),
    /// `None` unless an ordered replay is running.
    ReplayProgress(Option<super::ReplayProgress>),
    /// To [`ReplayRequest::FindHeld`](super::ReplayRequest::FindHeld).
    HeldPage(super::HeldPage),
    LoggedPage(super::LoggedPage),
    GonePage(Box<super::GonePage>),
    /// `has_notices` says whether a source has reported a lost sender (P231).
    SendersChanged {
        is_changed: bool,
        has_notices: bool,
    },
    Queues(Vec<QueueView>),
    /// `all` counts the queues that the user may see, and `found` those that match the search.
    Found {
        all: usize,
        found: usize,
        page: Vec<QueueView>,
    },
    Queue(Box<QueueView>),
    TemporaryQueue(QueueName),
    /// What senders and subscribers need to know about a queue. The queue of a remote has no `order`.
    Recipient {
        key: Option<Box<EncodedKey>>,
        is_topic: bool,
        has_subscribers: bool,
        order: Option<Order>,
    },
    Retried {
        messages: u64,
    },
    /// `on_their_way` counts messages that were in flight to a remote and may still arrive.
    Purged {
        removed: u64,
        on_their_way: u64,
    },
    /// `held` counts messages that were not moved, usually because they are locked.
    Moved {
        moved: u64,
        held: u64,
        /// The messages that stay in `+later`.
        scheduled: u64,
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
    Stalls(Vec<Stall>),
    /// The wait ended without a message. It may name one that is held up (Q75).
    NoMessage(Option<MessageId>),
    Peeked(Vec<Received>),
    /// The search of a peek has found nothing up to this message, and can go on behind it.
    Searched(MessageKey),
    /// `older` counts dead letters that predate grouping and belong to no group.
    Groups {
        /// Each group with the queue that stores its dead letters, and the extent of that queue.
        groups: Vec<(GroupId, DeadLetterGroup, QueueName, Extent)>,
        older: u64,
    },
    BodyPart(Bytes),
    Voted(PrepareVote),
    /// The results of the request's first branches.
    Committed(Vec<CommitResult>),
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
    /// See [`More::due_date`](crate::More::due_date).
    pub due_date: Option<Timestamp>,
    /// In a journal: the time at which the message was received, and the transaction that received it.
    pub journaled: Option<(Timestamp, String)>,
    /// The topic that made this copy.
    pub topic: Option<Box<QueueName>>,
    pub order_key: Option<String>,
    pub options: Option<Box<DeliveryOptions>>,
    /// Set if the message is an acknowledgment.
    pub class: Option<AcknowledgmentClass>,
    /// How often the message has returned to its queue, as far as this leader remembers (P130).
    pub deliveries: u32,
    /// Whether there may have been returns that this leader does not know.
    pub maybe_redelivered: bool,
    /// In a peek, set if the message has failed.
    pub retry: Option<Box<Retry>>,
    /// In a peek, the message before this one in its key, if their priorities may list them in another order.
    pub follows: Option<Box<MessageKey>>,
    /// The rank with which a dead letter returns (Q72), or 0.
    pub old_rank: u64,
}

/// A queue as `queue show` prints it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueView {
    /// `None` until a subqueue or an outgoing queue is first used.
    pub id: Option<QueueId>,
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
    /// Locked by prepared branches, or held behind a branch that has not yet acknowledged (P10) or ended (P210).
    pub in_doubt: u64,
    pub waiting_receives: u64,
    pub exclusive_reader: bool,
    pub temporary: bool,
    /// Counters since the start of the epoch.
    pub tally: Tally,
    /// The failed deliveries since then, whatever their blame.
    pub failures: u64,
    /// A message that is being retried. Omitted when queues are listed.
    pub retrying: Option<Box<(MessageId, Retry)>>,
    /// Omitted when queues are listed.
    pub extent: Option<Box<Extent>>,
}
