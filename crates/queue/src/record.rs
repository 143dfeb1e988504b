//! The in-memory form of the state's records. Their serialized forms are private to the codec.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use handfast_mutants::{Mutant, is};
use handfast_protocol::settings::Journal;
use handfast_protocol::{
    AcknowledgmentClass, DeadLetter, DeadLetterReason, DeliveryOptions, MessageId, Order, Properties, QueueName,
    Selectable, SettingsInForce, StoredFacts, Timestamp, UserId,
};

use crate::command::RemovalFate;
use crate::limits::DEFAULT_JOURNALS_LEVEL;
use crate::orphans::SentBy;
use crate::remote::{Departure, LetterRoute, ReturnedLetter};
use crate::replay::ReplayMark;
use crate::topic::{Copied, RequestMark};
use crate::{Body, GroupId, MessageKey, Once, OutgoingMessage, QueueId};

/// The response queue on which a requester's permission was checked (Q29).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MarkedQueue {
    pub id: QueueId,
    /// The message's sender has only forwarded the request (S27).
    pub is_forwarded: bool,
}

/// A queue and its counters, which include locked messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueRecord {
    pub id: QueueId,
    pub name: QueueName,
    /// Queues with equal settings share them.
    pub settings: Arc<SettingsInForce>,
    pub created_at: Timestamp,
    /// When the settings were last changed.
    pub modified_at: Timestamp,
    /// The id of the user who created the queue, or empty for an administrator. `handfast-access` records the current
    /// owner.
    pub owner: String,
    /// The next sequence of each priority level.
    pub next_sequence: [u64; 8],
    /// The first sequence of each priority level that may still have a message. Scans start here to skip deleted keys.
    pub head: [u64; 8],
    pub messages: u64,
    /// The total size of the messages' bodies and properties.
    pub bytes: u64,
    /// Set while the queue is being deleted, with what happens to its messages. Senders and receivers no longer see the
    /// queue.
    pub deleting: Option<RemovalFate>,
}

impl QueueRecord {
    /// Whether all received messages are moved to a journal. Never true for a part, whose messages were either already
    /// received or not yet delivered.
    pub fn has_journal(&self) -> bool {
        self.settings.journal.period().is_some() && self.id.part().is_none()
    }

    /// Whether the messages that are received together with other resources are moved to a journal (Q77). Never true
    /// for a queue into which nothing can be replayed.
    pub fn has_default_journal(&self, level: u16) -> bool {
        let id = self.id;
        let is_ordinary = id.part().is_none() && !id.is_outgoing() && !id.is_temporary() && id != QueueId::DEAD_LETTER;
        self.settings.journal == Journal::Auto && level >= DEFAULT_JOURNALS_LEVEL && is_ordinary && !self.is_topic()
    }

    /// Whether the queue holds envelopes for another machine. No other name begins with `+`.
    pub fn is_transit(&self) -> bool {
        self.name.as_str().starts_with('+')
    }

    /// Never true for a part, although it has its queue's settings during a delete.
    pub fn is_topic(&self) -> bool {
        self.settings.topic && self.id.part().is_none()
    }

    /// The order in force. A part has the default, although it has its queue's settings during a delete.
    pub(crate) fn order(&self) -> Order {
        if self.id.part().is_none() { self.settings.order } else { Order::Queue }
    }
}

/// A message's failed receives and pending purge. Most messages have no status.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Status {
    pub attempts: u32,
    pub abandoned: u32,
    /// The message cannot be received before this time. The delay grows with each attempt (P22).
    pub not_before: Timestamp,
    /// The last error that a consumer reported.
    pub error: String,
    /// Set if a purge found the message locked. The message is removed when the lock is rolled back (P17), and is
    /// dead-lettered if this is `Some(true)`.
    pub purge: Option<bool>,
    /// The error of the schema with which the message has waited. A new leader lets it wait again (Q84).
    pub schema_error: Option<GroupId>,
}

/// The optional properties of a message. Most messages have none, and then have no `More`. `codec/more.rs` lists their
/// tags.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct More {
    /// The message cannot be received before this time, which also starts its time-to-be-received (Q12).
    pub deliver_at: Option<Timestamp>,
    /// The date that the sender gave for `deliver_at`, until the message is due. A clock repair leaves it (P109).
    pub due_date: Option<Timestamp>,
    /// The time of the next attempt, for a failed message that waits in `+later` (Q11).
    pub retry_at: Option<Timestamp>,
    /// The forwarding metadata of a message in an outgoing queue.
    pub departure: Option<Departure>,
    /// In a journal, when the message was received and by which transaction.
    pub received_at: Option<Timestamp>,
    pub transaction: Option<String>,
    /// Set if the message is a copy that a topic has made.
    pub copied: Option<Box<Copied>>,
    /// Set if the message asks a remote's topic for a subscription.
    pub subscription: Option<RequestMark>,
    /// The grouping rules of a dead letter. They are fixed when the message is dead-lettered, so an upgrade never moves
    /// it to another group.
    pub grouping: Grouping,
    /// The key that the sender gave. It stays with the message in every queue.
    pub order_key: Option<String>,
    /// The rank of a message with a key in its present queue, unless that is its sequence. See [`crate::Turn`].
    pub rank: Option<u64>,
    /// The position to which a dead letter returns (Q72).
    pub left: Option<Box<OldPosition>>,
    /// The queue that the message was sent to, if it is placed elsewhere: a temporary queue of a remote, or the response
    /// queue of an undeliverable reply.
    pub addressee: Option<QueueName>,
    /// Why a reply or a delivered copy becomes a dead letter (Q26, Q29, S29). No stored message has it.
    pub undeliverable: Option<DeadLetterReason>,
    /// The idempotency key of a send in a transaction, until the commit (Q50). No message in a queue has it.
    pub once: Option<Box<Once>>,
    /// The row that stands for a send in its database's transaction, until the commit. No message in a queue has it.
    pub send_row: Option<SendRow>,
    pub options: DeliveryOptions,
    /// The queue that `options.acknowledge_to` named when the message was accepted. A later queue of that name may have
    /// other permissions, and gets no acknowledgments.
    pub acknowledge_queue: Option<QueueId>,
    /// Likewise, the queue that `options.trace_to` named.
    pub trace_queue: Option<QueueId>,
    /// Set if the message is an acknowledgment.
    pub class: Option<AcknowledgmentClass>,
    /// The sender had the permission WriteMessage on the response queue (P87, Q29).
    pub may_reply: bool,
    /// The local queue to which `may_reply` applies. A later queue of that name has other permissions.
    pub marked_queue: Option<MarkedQueue>,
    /// The sender of the first message that named this response queue of a remote, if another user has forwarded it
    /// (S27). The local administrator has an empty name.
    pub requester: Option<String>,
    /// For whom the message has last entered an outgoing queue, if not for its sender (S26).
    pub actor: Option<Actor>,
    /// The user who has since returned it to that queue, from the dead letters or the journal.
    pub returned_by: Option<UserId>,
    /// Set on a delivered message whose dead letter returns to its source.
    pub letter_route: Option<Box<LetterRoute>>,
    /// Set on such a dead letter in the command with which it arrives at its source. It is never stored in a queue.
    pub returned: Option<Box<ReturnedLetter>>,
    /// The queue to which a replay that discards sends has moved the message (Q61). It has no effect in other queues.
    pub discards_sends_in: Option<QueueId>,
    pub replayed: Option<Box<ReplayMark>>,
    /// It stays with the message in every queue, and its copies inherit it (Q79).
    pub sent_by: Option<SentBy>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SendRow {
    Number(NonZeroU32),
    /// The database lacks the row, so the commit leaves the send out (P251).
    Undone,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OldPosition {
    pub place: MessageKey,
    pub rank: u64,
}

/// The user whose permissions a message has at another machine (S26).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Actor {
    /// The user has moved the message, subscribed, or chosen the dead-letter queue.
    User(UserId),
    /// The message is a reply. See [`More::requester`].
    Requester(String),
}

/// Which parts of a dead letter's error text are ignored for grouping.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Grouping {
    #[default]
    Numbers,
    /// Also ids, e-mail addresses, quoted values, and the rows in PostgreSQL's errors.
    Values,
    /// As `Values`, but the source location and the name of a missing field are kept, because they distinguish bugs.
    Locations,
}

impl Grouping {
    /// The first feature level at which new dead letters use [`Grouping::Values`].
    pub const VALUES_LEVEL: u16 = 8;
    /// The same for [`Grouping::Locations`].
    pub const LOCATIONS_LEVEL: u16 = 24;
}

impl More {
    /// Returns `None` if no property is set, so that the message is written in the oldest format.
    pub fn boxed(self) -> Option<Box<More>> {
        (self != More::default()).then(|| Box::new(self))
    }
}

/// A message as stored in a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredMessage {
    pub id: MessageId,
    pub properties: Properties,
    pub body: Body,
    pub sent_at: Timestamp,
    pub arrived_at: Timestamp,
    pub dead_letter: Option<DeadLetter>,
    /// The number of attempts when the message was dead-lettered. Other messages keep their count in [`Status`].
    pub dead_attempts: u32,
    pub dead_abandoned: u32,
    pub more: Option<Box<More>>,
}

impl StoredMessage {
    /// Returns the size that the message adds to its queue's `bytes`.
    pub fn size(&self) -> u64 {
        self.properties.size() + self.body.len()
    }

    /// Resets the message to a new arrival, with no attempts, delivery time or time-to-be-received.
    pub(crate) fn reset_as_new(&mut self, now: Timestamp) {
        self.change_more(|more| {
            more.due_date = None;
            (more.deliver_at, more.retry_at, more.received_at, more.transaction) = (None, None, None, None);
            (more.grouping, more.left) = (Grouping::Numbers, None);
            more.copied.iter_mut().for_each(|copied| copied.passed = 0);
        });
        self.properties.time_to_be_received = None;
        self.arrived_at = now;
        self.dead_letter = None;
        self.dead_attempts = 0;
        self.dead_abandoned = 0;
    }

    /// Returns when the message expires. Dead letters never expire.
    pub fn expires_at(&self) -> Option<Timestamp> {
        let from = self.deliver_at().map_or(self.sent_at, |at| at.max(self.sent_at));
        let duration = self.properties.time_to_be_received.filter(|_| self.dead_letter.is_none());
        duration.map(|duration| from.after(duration))
    }

    /// Returns when the time to reach the queue ends, for a message in an outgoing queue. It counts from the commit.
    pub fn reach_deadline(&self) -> Option<Timestamp> {
        let limit = self.more.as_ref()?.options.time_to_reach_queue.filter(|_| self.dead_letter.is_none());
        limit.map(|limit| self.arrived_at.after(limit))
    }

    pub fn class(&self) -> Option<AcknowledgmentClass> {
        self.more.as_ref()?.class
    }

    /// `date_offset` is by how much the log's time exceeds the date (P109).
    pub fn selectable(&self, date_offset: Duration) -> Selectable<'_> {
        let date = |time: Timestamp| Timestamp::default().after(time.since(Timestamp::default().after(date_offset)));
        let facts = StoredFacts {
            id: self.id,
            sent_at: date(self.sent_at),
            order_key: self.more.as_ref().and_then(|more| more.order_key.as_deref()),
            dead_letter: self.dead_letter.as_ref().map(|letter| (letter, date(letter.dead_at))),
        };
        Selectable::new(&self.properties, Some(facts))
    }

    /// Whether the transaction that receives the message from `queue` commits without its sends (Q61).
    pub(crate) fn discards_sends(&self, queue: QueueId) -> bool {
        let replayed_to = self.more.as_ref().and_then(|more| more.discards_sends_in);
        replayed_to.is_some_and(|to| to == queue || is(Mutant::DiscardsInAnyQueue))
    }

    pub(crate) fn sent_by(&self) -> Option<SentBy> {
        self.more.as_ref()?.sent_by
    }

    /// Like [`StoredMessage::sent_by`], if the loss of that sender holds the message in `queue`. Dead letters, and the
    /// messages in a queue's parts, are held once they return to a queue.
    pub(crate) fn held_with(&self, queue: QueueId) -> Option<SentBy> {
        self.sent_by().filter(|_| self.dead_letter.is_none() && queue.part().is_none())
    }

    /// The transaction that has received a journaled message, if a Handfast coordinator has decided it.
    pub(crate) fn journaled_by(&self) -> Option<handfast_protocol::GlobalId> {
        self.more.as_ref()?.transaction.as_ref()?.parse().ok()
    }

    /// Whether a move or a return has put the message into its outgoing queue. Otherwise only a dead letter, a new copy
    /// and a subscription request have a user as their actor.
    pub fn is_moved_to_remote(&self) -> bool {
        let Some(more) = self.more.as_ref().filter(|more| more.subscription.is_none()) else { return false };
        let has_mover = more.returned_by.is_some() || matches!(more.actor, Some(Actor::User(_)));
        has_mover && self.dead_letter.is_none() && self.topics_passed() == 0
    }

    pub fn departure(&self) -> Option<Departure> {
        self.more.as_ref()?.departure
    }

    pub fn deliver_at(&self) -> Option<Timestamp> {
        self.more.as_ref()?.deliver_at
    }

    /// Like [`Self::deliver_at`], but later if a repair of the clock has moved its date in the log's time (P109).
    pub fn deliver_at_date(&self, date_offset: Duration) -> Option<Timestamp> {
        let more = self.more.as_ref()?;
        Some(more.deliver_at?.max(more.due_date.map(|date| date.after(date_offset)).unwrap_or_default()))
    }

    /// Returns when the message is due to leave `+later`.
    pub fn due_at(&self) -> Option<Timestamp> {
        let more = self.more.as_ref()?;
        more.retry_at.or(more.deliver_at)
    }

    /// Updates a message that enters a queue where it can be received now. Its time-to-be-received starts now at the
    /// latest (Q12).
    pub(crate) fn arrive(&mut self, now: Timestamp) {
        self.arrived_at = now;
        self.change_more(|more| {
            more.deliver_at = more.deliver_at.map(|at| at.min(now));
            (more.due_date, more.retry_at) = (None, None);
        });
    }

    /// Modifies the optional properties, if the message has any.
    pub(crate) fn change_more(&mut self, change: impl FnOnce(&mut More)) {
        if let Some(mut more) = self.more.take() {
            change(&mut more);
            self.more = more.boxed();
        }
    }
}

impl StoredMessage {
    /// Whether this is a dead letter from the queue, rather than from an earlier queue with the same name (S12). A
    /// message that was sent before the queue was created came from another queue. A withheld copy was never in it.
    pub fn dead_lettered_from(&self, queue: &QueueName, created_at: Timestamp) -> bool {
        self.sent_at > created_at
            && !self.is_withheld()
            && self.dead_letter.as_ref().is_some_and(|dead_letter| dead_letter.queue == *queue)
    }

    /// Like `dead_lettered_from`, for several queues with their creation times.
    pub fn dead_lettered_from_any(&self, queues: &BTreeMap<QueueName, Timestamp>) -> bool {
        let origin = self.dead_letter.as_ref().and_then(|dead_letter| queues.get_key_value(&dead_letter.queue));
        origin.is_some_and(|(name, created_at)| self.dead_lettered_from(name, *created_at))
    }
}

impl OutgoingMessage {
    /// Returns the size that the message will add to its queue's `bytes`.
    pub fn size(&self) -> u64 {
        match &self.moved {
            None => self.properties.size() + self.body.len(),
            Some(moved) => moved.size,
        }
    }
}

impl Body {
    pub fn len(&self) -> u64 {
        match self {
            Body::Inline(bytes) => bytes.len() as u64,
            Body::Apart { length, .. } => *length,
        }
    }

    /// The bytes that are stored and read with the message.
    pub fn inline_len(&self) -> usize {
        match self {
            Body::Inline(bytes) => bytes.len(),
            Body::Apart { .. } => 0,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Body {
        Body::Inline(bytes)
    }
}
