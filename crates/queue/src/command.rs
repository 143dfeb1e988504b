//! The commands of the log that change queues, and what applying each one answers.
//!
//! A command is judged again when it is applied, because the leader's judgement may be stale. The result of apply is the
//! outcome (P17). Every command is bounded, so a purge, a delete or an expiry takes many.

use bytes::Bytes;
use handfast_protocol::limits::ERROR_TEXT_BYTES_MAX;
use handfast_protocol::{
    DeadLetterReason, MessageId, ProducerName, ProducerSequence, Properties, QueueName, RemoteName, Settings,
    Timestamp, Xid,
};
use std::sync::Arc;

use crate::remote::{Arrived, RemoteCommand};
use crate::{BodyId, GroupId, MessageKey, More, QueueId, SettingsInForce, StageId};

/// A durable change of the queue manager.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// -> [`Done::Created`]
    CreateQueue { name: QueueName, settings: Arc<SettingsInForce>, principal: String },
    /// Changes the settings that `changes` names. Nothing that was accepted before is judged again (Q1). -> [`Done::Set`]
    SetQueue { queue: QueueId, changes: Settings },
    /// Marks the queue as being deleted. [`Command::Sweep`] then removes its messages, and the last sweep removes the
    /// queue. Refused while a prepared branch or a held send is on it (P17). `fate` is kept with the queue, so that a
    /// new leader can finish the delete. -> [`Done::Deleting`]
    DeleteQueue { queue: QueueId, fate: RemovalFate },
    /// One bounded step of a purge, a delete or a move: removes at most `limit` messages in `from..=through`. Locked messages
    /// stay and are marked, to be removed once they are free (P17). The leader names those of active branches in
    /// `locked`; the state knows those of prepared ones. -> [`Done::Swept`]
    Sweep {
        queue: QueueId,
        from: MessageKey,
        through: MessageKey,
        limit: u32,
        locked: Vec<MessageKey>,
        fate: RemovalFate,
    },
    /// Removes messages whose time-to-be-received ran out. They go to the dead-letter queue, or are discarded if they
    /// ask for that. Messages that are gone, locked by a prepared branch or not yet due are passed over. The leader
    /// names none that an active branch holds (P17). -> [`Done::Removed`]
    Expire { messages: Vec<MessageKey> },

    /// A send outside a transaction: all of `sends` or none. -> [`Done::Sent`]; a repetition by the same producer is answered
    /// with the first result (P24): [`Done::Repeated`], or the first refusal.
    Send { producer: Option<ProducerSequence>, sends: Vec<OutgoingMessage> },
    /// A part of a large body, written ahead; it belongs to nothing until a command names the body (P26). -> [`Done::Staged`]
    StageBody { body: BodyId, part: u32, bytes: Bytes },
    /// A part of a branch's work, written ahead; without effect until a command names the stage (P26). Its inline bodies
    /// move to `Bodies`, so that the commit writes envelopes only. -> [`Done::Staged`]
    StageWork { stage: StageId, part: u32, work: Work },
    /// Removes what was written ahead for branches and sends that did not succeed. -> [`Done::Staged`]
    Unstage { stages: Vec<StageId>, bodies: Vec<BodyId> },

    /// Commits an active branch in one record: a local transaction, a one-phase commit, or the queue's half of a one-log
    /// decision. `hold`: its sends keep their place but stay locked until [`Command::Release`] (P10).
    /// -> [`Done::Committed`] or [`Refused::Conflict`], and then nothing changed.
    Commit { xid: Xid, work: Work, hold: bool },
    /// Makes an active branch durable and in doubt. A foreign xid that is prepared already is refused.
    /// -> [`Done::Prepared`] or [`Refused::Conflict`]
    Prepare { xid: Xid, work: Work },
    /// Phase two. Never refused for want of space (P18). An xid that is not prepared -> [`Refused::UnknownXid`].
    CommitPrepared { xid: Xid, hold: bool },
    /// Phase two: receives go back to their places, sends vanish; counts no attempt (P22). -> [`Done::RolledBack`] with the
    /// messages that were returned. An xid that is not prepared -> [`Refused::UnknownXid`].
    RollbackPrepared { xid: Xid },
    /// The held sends of this branch become receivable (P10). -> [`Done::Released`] with their keys.
    Release { xid: Xid },

    /// An active branch was rolled back: counts the failed receive of each message, and moves those that reached their
    /// queue's limit to the dead-letter queue, in one record (P22, D10). -> [`Done::Removed`]
    Return { messages: Vec<MessageKey>, blame: Blame },
    /// Sends dead letters back to the queues they came from, in one transaction: attempts start again from zero.
    /// -> [`Done::Committed`]; [`Refused`] if one is gone or its queue no longer exists, and then nothing changed.
    ReturnDeadLetters { messages: Vec<MessageKey>, to: Option<QueueId> },
    /// Messages whose time has come leave the part `+later` for the end of their queue. Those that are gone, held (Q13), or not
    /// due by this entry's time are passed over. -> [`Done::Committed`] with the new places
    Due { messages: Vec<MessageKey> },
    /// Failed messages with a long wait leave the line: they go to the part `+later` of their queue (Q11). -> [`Done::Removed`]
    SetAside { messages: Vec<MessageKey> },
    /// A send with an id of the sender's own (Q20). -> [`Done::Sent`]; [`Done::Repeated`] if the same messages were sent under it
    SendOnce { once: Once, sends: Vec<OutgoingMessage> },

    /// Delivery between queue managers. -> [`Done::Remote`], [`Done::Arrived`] or [`Done::Removed`]
    Remote(RemoteCommand),
}

/// The sender's own id of a send (Q20).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Once {
    pub id: ProducerName,
    /// Of the queues and properties, as the sender gave them. Apply adds the bodies.
    pub digest: u64,
}

/// The sends and receives of a branch.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Work {
    pub sends: Vec<OutgoingMessage>,
    pub receives: Vec<MessageKey>,
    /// Earlier parts, already in the log (P26); they come before `sends` in order.
    pub stage: Option<StageId>,
}

/// A message on its way into a queue. Its id is known; its place is given at apply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutgoingMessage {
    pub queue: QueueId,
    pub id: MessageId,
    pub properties: Properties,
    pub body: Body,
    pub sent_at: Timestamp,
    /// The message is one that the branch has received. Then `properties` and `body` are empty: it keeps its own.
    pub moved: Option<Box<Moved>>,
    pub more: Option<Box<More>>,
}

/// A message that leaves its queue for another one when its transaction commits (Q9).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Moved {
    /// Among the receives of the same branch.
    pub from: MessageKey,
    /// As its queue counts it.
    pub size: u64,
    /// The consumer rejects it with this error: it becomes a dead letter.
    pub rejected: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Body {
    Inline(Bytes),
    /// Rests in `Family::Bodies` in parts.
    Apart {
        body: BodyId,
        length: u64,
    },
}

/// The fate of messages that a purge, a delete or a move removes (P27).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RemovalFate {
    Discard,
    DeadLetter(DeadLetterReason),
    /// They go on in another queue. Those that somebody holds stay where they are.
    MoveTo(QueueId),
    /// Dead letters of this group go back to the queues that they came from, or to this one. All others stay.
    ReturnGroup {
        group: GroupId,
        to: Option<QueueId>,
    },
    /// Dead letters of this group are discarded. All others stay.
    DiscardGroup(GroupId),
}

/// The cause of a rolled-back receive, as far as it counts against the message (P22).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Blame {
    /// The message caused it: counts in `attempts`; the text is kept with the message.
    Message { error: String },
    /// The consumer rejected it for good: a dead letter at once.
    Reject { error: String },
    /// The consumer vanished: counts in `abandoned`.
    Vanished,
    /// The consumer failed or timed out, and nobody knows whether the message caused it. It counts in `abandoned`, and from the
    /// second count on the message waits as after a failed attempt (P103).
    Unknown { error: String },
}

impl Blame {
    /// The blame for a transaction that its consumer did not end in time.
    pub fn timed_out() -> Blame {
        Blame::Unknown { error: "the transaction timed out before the consumer finished it".to_owned() }
    }

    /// Its error text within the limit, cut between characters.
    pub fn shortened(self) -> Blame {
        let cut = |mut error: String| {
            error.truncate(error.floor_char_boundary(ERROR_TEXT_BYTES_MAX));
            error
        };
        match self {
            Blame::Message { error } => Blame::Message { error: cut(error) },
            Blame::Reject { error } => Blame::Reject { error: cut(error) },
            Blame::Vanished => Blame::Vanished,
            Blame::Unknown { error } => Blame::Unknown { error: cut(error) },
        }
    }
}

/// The result of a command that was applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Done {
    Created(QueueId),
    Set,
    Deleting,
    /// `next`: where the following step starts; `None`: finished, and a queue that was being deleted is gone.
    Swept {
        removed: u64,
        next: Option<MessageKey>,
    },
    /// Messages that left their queue.
    Removed(Vec<MessageKey>),
    Sent(Vec<MessageKey>),
    /// The ids that the first send of this sequence was given (P24); nothing changed.
    Repeated(Vec<MessageId>),
    Staged,
    /// The places that the branch's sends were given, and then those of its receives in journals.
    Committed(Vec<MessageKey>),
    Prepared,
    RolledBack(Vec<MessageKey>),
    Released(Vec<MessageKey>),
    /// Remotes or the marks of an outgoing queue have changed.
    Remote,
    Arrived(Arrived),
}

/// A command that changed nothing, and why.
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
    /// A repetition so old that its result is no longer kept.
    #[error("the result of sequence {sequence} of producer {producer} is no longer retained")]
    ProducerForgotten { producer: String, sequence: u64 },
    /// A repetition whose mark is not the one that its sequences were sent with: another stream was sent under this
    /// name.
    #[error(
        "another stream was sent under the name of producer {producer}, up to sequence {through}; choose another name"
    )]
    ProducerDiverged { producer: String, through: u64 },
    #[error("dead letter {message:?} no longer exists")]
    DeadLetterGone { message: MessageKey },
    #[error(
        "{id} was used for another message at {at}, or for another queue or delivery time; ids are shared by \
         all queues, so use a unique id for each send"
    )]
    IdUsed { id: String, at: Timestamp },
    /// Without `to`, a dead letter goes back to the queue of the name it came from.
    #[error("the dead letter's source queue {name} no longer exists; specify another queue")]
    OriginGone { name: QueueName },
    /// Staged work or a staged body that is not there whole, or is not this transaction's to name.
    #[error("the data staged for the transaction no longer exists")]
    StageGone,
    #[error("the transaction is too large: it needs more than {parts} log entries")]
    StageFull { parts: u32 },
    #[error("there is no remote {name}; add it with: handfast remote add {name} URL")]
    NoRemote { name: RemoteName },
    #[error("the name of local queue {queue} would conflict with a remote named {name}; choose another name")]
    LocalQueue { name: RemoteName, queue: QueueName },
    #[error("the server has reached its limit of {count} remotes")]
    TooManyRemotes { count: usize },
    #[error("{waiting} messages are waiting for {name}; pause the remote instead, or pass --dead-letter")]
    MessagesWait { name: RemoteName, waiting: u64 },
}
