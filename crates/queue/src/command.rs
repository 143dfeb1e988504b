//! The log commands that change queues, and the results of applying them.
//!
//! Each command is validated again when it is applied, because the leader may have validated it against stale state.
//! The result of applying it is authoritative (P17). Every command does bounded work, so a purge, a delete or an expiry
//! may take many commands.

use bytes::Bytes;
pub use handfast_protocol::CountedBlame as Blame;
use handfast_protocol::{
    DeadLetterReason, MessageId, Outcome, ProducerName, ProducerSequence, Properties, QueueName, RemoteName, Settings,
    Timestamp, UserId, Xid, shell_word,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::remote::{Arrived, RemoteCommand};
use crate::replay::ReplayCommand;
use crate::topic::{TopicCommand, TopicRefused};
use crate::{BodyId, GroupId, MessageKey, More, QueueId, SettingsInForce, StageId};

/// A durable change of the queue manager.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// -> [`Done::Created`]
    CreateQueue { name: QueueName, settings: Arc<SettingsInForce>, principal: String },
    /// Changes the settings listed in `changes`. Messages that were already accepted are not validated again (Q1). ->
    /// [`Done::Set`]. A change of `order` is refused unless the queue is empty (Q19).
    SetQueue { queue: QueueId, changes: Settings },
    /// Marks the queue as being deleted. [`Command::Sweep`] then removes its messages, and the last sweep removes the
    /// queue. Refused while a prepared branch or a held send uses the queue (P17). `fate` is stored with the queue, so
    /// that a new leader can finish the delete. -> [`Done::Deleting`]
    DeleteQueue { queue: QueueId, fate: RemovalFate },
    /// One bounded step of a purge, a delete or a move: removes at most `limit` messages in `from..=through`. Locked
    /// messages are marked instead, and removed once they are unlocked (P17). The leader lists the locks of active
    /// branches in `locked`; the state already knows the locks of prepared branches. -> [`Done::Swept`]
    Sweep {
        queue: QueueId,
        from: MessageKey,
        through: MessageKey,
        limit: u32,
        locked: Vec<MessageKey>,
        fate: RemovalFate,
    },
    /// Removes messages whose time-to-be-received has expired. They are dead-lettered, or discarded if the sender
    /// requested that. Messages that no longer exist, are locked by a prepared branch or have not expired yet are
    /// skipped. The leader never lists a message that an active branch has locked (P17). The command also ends
    /// the elapsed retry delays of messages with keys. A message whose time to reach the queue has expired takes its
    /// whole bundle with it (P85). -> [`Done::Removed`]
    Expire { messages: Vec<MessageKey> },

    /// Sends all of `sends` atomically, outside a transaction. -> [`Done::Sent`]. A retry by the same producer gets the
    /// first result (P24): [`Done::Repeated`], or the original refusal.
    Send { producer: Option<ProducerSequence>, sends: Vec<OutgoingMessage> },
    /// Stages one part of a large body. The body has no owner until a later command references it (P26). ->
    /// [`Done::Staged`]
    StageBody { body: BodyId, part: u32, bytes: Bytes },
    /// Stages part of a branch's work, which has no effect until a later command references the stage (P26). Inline
    /// bodies move to `Bodies`, so that the commit only writes envelopes. -> [`Done::Staged`]
    StageWork { stage: StageId, part: u32, work: Work },
    /// Removes the staged data of branches and sends that did not succeed. -> [`Done::Staged`]
    Unstage { stages: Vec<StageId>, bodies: Vec<BodyId> },
    /// Removes sends from the staged work of an active branch (Q60). -> [`Done::Staged`]
    DiscardStaged { stage: StageId, ids: BTreeSet<MessageId> },
    /// Marks the sends with these rows as undone, in the prepared branch or else in the stage (P251). Since feature
    /// level 37. -> [`Done::Staged`]
    UndoSends { xid: Xid, stage: Option<StageId>, rows: BTreeSet<u32> },

    /// Commits an active branch in one record: a local transaction, a one-phase commit, or the queue's half of a
    /// one-log decision. With `hold`, its sends take their positions but stay locked until [`Command::Release`] (P10).
    /// -> [`Done::Committed`], or [`Refused::Conflict`] with nothing changed.
    Commit { xid: Xid, work: Work, hold: bool },
    /// Makes an active branch durable and in doubt. A foreign xid that is already prepared is refused. ->
    /// [`Done::Prepared`] or [`Refused::Conflict`]
    Prepare { xid: Xid, work: Work },
    /// Commits a prepared branch. Never refused for lack of space (P18). An xid that is not prepared ->
    /// [`Refused::UnknownXid`].
    CommitPrepared { xid: Xid, hold: bool },
    /// Rolls back a prepared branch: received messages return to their positions, sends are discarded, and no attempt
    /// is counted (P22). -> [`Done::RolledBack`] with the returned messages. An xid that is not prepared ->
    /// [`Refused::UnknownXid`].
    RollbackPrepared { xid: Xid },
    /// The held sends of this branch become receivable (P10). -> [`Done::Released`] with their keys.
    Release { xid: Xid },

    /// An active branch was rolled back: counts the failed receive of each message, and moves those that reached their
    /// queue's limit to the dead-letter queue, in one record (P22, D10). -> [`Done::Removed`]
    Return { messages: Vec<MessageKey>, blame: Blame },
    /// Like [`Command::Return`], and the messages wait for `delay` in addition to their retry delay. Without `blame`,
    /// nothing is counted (P131, P135).
    ReturnDelayed { messages: Vec<MessageKey>, blame: Option<Blame>, delay: Duration },
    /// Atomically returns dead letters to their source queues, or to `to`, and resets their attempts. ->
    /// [`Done::Committed`], or [`Refused`] with nothing changed if a message or its queue no longer exists
    ReturnDeadLetters { messages: Vec<MessageKey>, to: Option<QueueId> },
    /// Moves scheduled messages that are due from `+later` to the end of their queue. Messages that no longer exist,
    /// are locked (Q13) or are not due at this entry's timestamp are skipped. -> [`Done::Committed`] with the new keys
    Due { messages: Vec<MessageKey> },
    /// Moves failed messages with a long retry delay to the `+later` part of their queue (Q11). -> [`Done::Removed`]
    SetAside { messages: Vec<MessageKey> },
    /// Ends the retry delays of unlocked messages, and moves those in `+later` to the end of their queue (Q38). ->
    /// [`Done::Committed`] with the keys that these messages have now
    EndDelays { messages: Vec<MessageKey> },
    /// Records that a message waits after this error of the schema (Q84). -> [`Done::Set`]
    AwaitSchema { message: MessageKey, error: GroupId },
    /// Adds the next messages from below level 33 to their keys (Q71). -> [`Done::Set`]
    IndexKeys { queue: QueueId },
    /// Dead-letters a message that holds up others, unless that has happened since its queue's last commit (Q73). ->
    /// [`Done::Removed`]
    Unblock { message: MessageKey, error: String },
    /// Removes all producers and idempotency keys, in the reset of a test server. -> [`Done::Set`]
    ForgetSenders,
    /// An idempotent send (Q20). -> [`Done::Sent`], or [`Done::Repeated`] if the same messages were already sent with
    /// this idempotency key
    SendOnce { once: Once, sends: Vec<OutgoingMessage> },

    /// Creates a queue that the next epoch deletes. -> [`Done::Created`]
    CreateTemporaryQueue { name: QueueName, settings: Arc<SettingsInForce>, principal: String },
    /// Delivery between queue managers. -> [`Done::Remote`], [`Done::Arrived`] or [`Done::Removed`]
    Remote(RemoteCommand),
    /// Subscriptions, and the distribution of a topic's messages.
    Topic(TopicCommand),
    /// The branches of other coordinators.
    Foreign(ForeignCommand),
    /// The ordered replay (Q62). -> [`Done::Committed`]
    Replay(ReplayCommand),
    /// A move, a return of dead letters or a change of settings, with the user who has requested it (S26, S30). On its
    /// own, such a command is the local administrator's.
    By { user: UserId, command: Box<Command> },
}

impl Command {
    /// Names the user in the command, unless that is the administrator.
    pub(crate) fn by(self, user: UserId) -> Command {
        match user == UserId::ADMINISTRATOR {
            true => self,
            false => Command::By { user, command: Box::new(self) },
        }
    }

    /// Returns the user and the command inside [`Command::By`].
    pub fn requested(&self) -> (UserId, &Command) {
        match self {
            Command::By { user, command } => (*user, command),
            command => (UserId::ADMINISTRATOR, command),
        }
    }
}

/// A change to a branch of another coordinator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ForeignCommand {
    /// Like [`Command::Prepare`], and stores the user to whom the branch belongs (P105).
    Prepare { xid: Xid, work: Work, user: UserId },
    /// Like [`Command::CommitPrepared`] or [`Command::RollbackPrepared`], and stores a heuristic record (P104).
    Force { xid: Xid, outcome: Outcome },
    /// Deletes a heuristic record. -> [`Done::Removed`] without messages, or [`Refused::UnknownXid`]
    Forget { xid: Xid },
}

/// The idempotency key that a sender chose for a send (Q20).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Once {
    pub id: ProducerName,
    /// The digest of the queue names and properties as the sender gave them. Applying [`Command::SendOnce`] adds the
    /// bodies. In [`More::once`], it includes them.
    pub digest: u64,
}

/// The sends and receives of a branch.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Work {
    pub sends: Vec<OutgoingMessage>,
    pub receives: Vec<MessageKey>,
    /// Earlier parts that are already in the log (P26). They precede `sends`.
    pub stage: Option<StageId>,
}

/// A message to be enqueued. It already has an id, and gets its position when the command is applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutgoingMessage {
    pub queue: QueueId,
    pub id: MessageId,
    pub properties: Properties,
    pub body: Body,
    pub sent_at: Timestamp,
    /// Set if the branch is moving a message that it received. `properties` and `body` are then empty, because the
    /// message keeps its own.
    pub moved: Option<Box<Moved>>,
    pub more: Option<Box<More>>,
}

impl OutgoingMessage {
    /// Removes the sends with these ids from both collections, and returns them. Moves stay, because their messages
    /// would otherwise be consumed.
    pub(crate) fn extract(sends: &mut Vec<OutgoingMessage>, ids: &mut BTreeSet<MessageId>) -> Vec<OutgoingMessage> {
        sends.extract_if(.., |send| send.moved.is_none() && ids.remove(&send.id)).collect()
    }
}

/// A message that leaves its queue for another one when its transaction commits (Q9).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moved {
    /// The message's current key, which must be among the receives of the same branch.
    pub from: MessageKey,
    /// The size that the message counts for in its queue.
    pub size: u64,
    /// Set if the consumer rejected the message, which is then dead-lettered with this error.
    pub rejected: Option<String>,
    /// The user who moves the message to an outgoing queue (S26).
    pub by: Option<UserId>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Body {
    Inline(Bytes),
    /// Stored out of line, in parts, in `Family::Bodies`.
    Apart {
        body: BodyId,
        length: u64,
    },
}

/// What happens to the messages that a purge, a delete or a move removes (P27).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemovalFate {
    Discard,
    DeadLetter(DeadLetterReason),
    /// Move the messages to another queue. Locked messages are not moved.
    MoveTo(QueueId),
    /// Return the dead letters of this group to their source queues, or to `to`. Other messages are unaffected.
    ReturnGroup {
        group: GroupId,
        to: Option<QueueId>,
    },
    /// Discard the dead letters of this group. Other messages are unaffected.
    DiscardGroup(GroupId),
    /// Like `MoveTo`, and a transaction that receives one of the messages there commits without its sends (Q61).
    ReplayTo(QueueId),
}

/// The result of a command that was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Done {
    Created(QueueId),
    Set,
    Deleting,
    /// `next` is where the following step starts. `None` means that the sweep has finished, and that a queue being
    /// deleted has been removed.
    Swept {
        removed: u64,
        next: Option<MessageKey>,
    },
    /// Messages that left their queue.
    Removed(Vec<MessageKey>),
    Sent(Vec<MessageKey>),
    /// The ids from the first send with this sequence (P24). Nothing changed.
    Repeated(Vec<MessageId>),
    Staged,
    /// The keys assigned to the branch's sends, followed by those of its acknowledgments and journaled messages.
    Committed(Vec<MessageKey>),
    Prepared,
    RolledBack(Vec<MessageKey>),
    Released(Vec<MessageKey>),
    /// A remote or the watermarks of an outgoing queue changed.
    Remote,
    Arrived(Arrived),
}

/// The reason why a command was refused. A refused command changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    #[error("a queue named {name} already exists")]
    QueueExists { name: QueueName },
    #[error("the server has reached its limit of {count} queues")]
    TooManyQueues { count: usize },
    #[error("the queue no longer exists")]
    QueueGone { queue: QueueId },
    #[error("the dead-letter queue cannot be created, deleted or sent to")]
    DeadLetterQueue,
    #[error("transaction {xid} is in doubt on queue {name}; resolve it first")]
    QueueInDoubt { name: QueueName, xid: Xid },
    #[error("messages for queue {name} ({messages}) are held behind a transaction that is in doubt; resolve it first")]
    SendsHeld { name: QueueName, messages: u64 },
    #[error(
        "queue {name} can take this order only while it is empty and no transaction is in doubt there; wait until its \
         messages are received, or create a new queue and move them: handfast queue move {} NEW",
        shell_word(name)
    )]
    OrderInUse { name: QueueName },
    /// A received message is gone or locked by another branch, or a queue that was sent to is gone (P17).
    #[error("a message or queue used by the transaction no longer exists")]
    Conflict,
    #[error("transaction {xid} is unknown here")]
    UnknownXid { xid: Xid },
    #[error("transaction {xid} is already prepared")]
    DuplicateXid { xid: Xid },
    #[error("producer {producer} was replaced by a newer producer with the same name (epoch {current})")]
    ProducerFenced { producer: String, current: u64 },
    #[error("producer {producer} sent sequence {sequence}, but the server expected {expected}")]
    ProducerGap { producer: String, sequence: u64, expected: u64 },
    #[error("producer {producer} is unknown or has been evicted; restart it with a new epoch at sequence 0")]
    ProducerUnknown { producer: String },
    /// The retry is so old that its result is no longer retained.
    #[error("the result of sequence {sequence} of producer {producer} is no longer retained")]
    ProducerForgotten { producer: String, sequence: u64 },
    /// The retry's mark differs from the mark that these sequences were first sent with, so a different stream used
    /// this producer name.
    #[error(
        "another stream was sent under the name of producer {producer}, up to sequence {through}; choose another name"
    )]
    ProducerDiverged { producer: String, through: u64 },
    #[error("dead letter {message:?} no longer exists")]
    DeadLetterGone { message: MessageKey },
    #[error(
        "{id} was used for another message at {at}, or for another queue, key or delivery time; ids are shared by \
         all queues, so use a unique id for each send"
    )]
    IdUsed { id: String, at: Timestamp },
    /// Without `to`, a dead letter returns to the queue with its source queue's name, which does not exist.
    #[error("the dead letter's source queue {name} no longer exists; specify another queue")]
    OriginGone { name: QueueName },
    /// The staged work or body is missing, incomplete or owned by another transaction.
    #[error("the data staged for the transaction no longer exists")]
    StageGone,
    #[error("the transaction is too large: it needs more than {parts} log entries")]
    StageFull { parts: u32 },
    #[error("there is no remote {name}; add it with: handfast remote add {name} URL")]
    NoRemote { name: RemoteName },
    #[error("the name of local queue {queue} would conflict with a remote named {name}; choose another name")]
    LocalQueue { name: RemoteName, queue: QueueName },
    #[error(transparent)]
    Topic(Box<TopicRefused>),
    #[error("the server has reached its limit of {count} remotes")]
    TooManyRemotes { count: usize },
    #[error("{waiting} messages are waiting for {name}; pause the remote instead, or pass --dead-letter")]
    MessagesWait { name: RemoteName, waiting: u64 },
    #[error("{name} has {messages} messages; discard them first: handfast queue purge {}", shell_word(name))]
    JournalInUse { name: QueueName, messages: u64 },
}

impl From<TopicRefused> for Refused {
    fn from(refused: TopicRefused) -> Refused {
        Refused::Topic(Box::new(refused))
    }
}
