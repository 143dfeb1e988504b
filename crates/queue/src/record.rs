//! The in-memory form of the state's records. Their serialized forms are private to the codec.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use handfast_protocol::{DeadLetter, MessageId, Properties, QueueName, SettingsInForce, Timestamp};

use crate::command::RemovalFate;
use crate::remote::Departure;
use crate::{Body, OutgoingMessage, QueueId};

/// One queue with its counters; the counters count every message in it, locked ones included.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueRecord {
    pub id: QueueId,
    pub name: QueueName,
    /// Queues with equal settings share them.
    pub settings: Arc<SettingsInForce>,
    pub created_at: Timestamp,
    /// The last change of its settings.
    pub modified_at: Timestamp,
    /// The number of the user who created it; empty for an administrator. `handfast-access` has the present owner.
    pub owner: String,
    /// The next sequence of each priority level.
    pub next_sequence: [u64; 8],
    /// The first sequence of each priority level that may still have a message. Scans start here to skip deleted keys.
    pub head: [u64; 8],
    pub messages: u64,
    /// Bodies and properties of all its messages.
    pub bytes: u64,
    /// Set while the queue is being deleted, with what happens to its messages. Senders and receivers no longer see the
    /// queue.
    pub deleting: Option<RemovalFate>,
}

impl QueueRecord {
    /// Whether received messages are copied to a journal. Never true for a part, whose messages were either already
    /// received or not yet delivered.
    pub(crate) fn has_journal(&self) -> bool {
        self.settings.journal.is_some() && self.id.part().is_none()
    }
}

/// The record of a message's failed receives and of a purge that waits for it. Most messages have none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Status {
    pub attempts: u32,
    pub abandoned: u32,
    /// Not received before this time: the growing delay between attempts (P22).
    pub not_before: Timestamp,
    /// The last error its consumers reported.
    pub error: String,
    /// A purge found the message locked. It is removed when the lock is rolled back (P17). `Some(true)`: to the
    /// dead-letter queue.
    pub purge: Option<bool>,
}

/// The optional properties of a message. Most messages have none, and then have no `More`. `codec/more.rs` lists their
/// tags.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct More {
    /// The message cannot be received before this time, which also starts its time-to-be-received (Q12).
    pub deliver_at: Option<Timestamp>,
    /// It has failed, and waits in `+later` for its next attempt (Q11).
    pub retry_at: Option<Timestamp>,
    /// Its place and its bundle on the way to a remote. Messages in outgoing queues have it.
    pub departure: Option<Departure>,
    /// In a journal: the time at which it was received, and the transaction that received it.
    pub received_at: Option<Timestamp>,
    pub transaction: Option<String>,
    /// The grouping rules of a dead letter. They are fixed when the message is dead-lettered, so an upgrade never moves
    /// it to another group.
    pub grouping: Grouping,
}

/// The parts of a dead letter's error that make no difference to its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Grouping {
    #[default]
    Numbers,
    /// Also ids, e-mail addresses, quoted values, and the rows in PostgreSQL's errors.
    Values,
}

impl Grouping {
    /// The feature level from which on new dead letters have [`Grouping::Values`].
    pub const VALUES_LEVEL: u16 = 8;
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
    /// Attempts at the time it was dead-lettered; living messages carry theirs in [`Status`].
    pub dead_attempts: u32,
    pub dead_abandoned: u32,
    pub more: Option<Box<More>>,
}

impl StoredMessage {
    /// Its size in its queue's `bytes`.
    pub fn size(&self) -> u64 {
        self.properties.size() + self.body.len()
    }

    /// The message starts again as a new arrival, with no attempts, no time of delivery and no time-to-be-received.
    pub(crate) fn reset_as_new(&mut self, now: Timestamp) {
        self.change_more(|more| {
            (more.deliver_at, more.retry_at, more.received_at, more.transaction) = (None, None, None, None);
            more.grouping = Grouping::Numbers;
        });
        self.properties.time_to_be_received = None;
        self.arrived_at = now;
        self.dead_letter = None;
        self.dead_attempts = 0;
        self.dead_abandoned = 0;
    }

    /// The moment from which on it may no longer be received. Dead letters never expire.
    pub fn expires_at(&self) -> Option<Timestamp> {
        let from = self.deliver_at().map_or(self.sent_at, |at| at.max(self.sent_at));
        let duration = self.properties.time_to_be_received.filter(|_| self.dead_letter.is_none());
        duration.map(|duration| from.after(duration))
    }

    pub fn departure(&self) -> Option<Departure> {
        self.more.as_ref()?.departure
    }

    pub fn deliver_at(&self) -> Option<Timestamp> {
        self.more.as_ref()?.deliver_at
    }

    /// The time at which it leaves the part `+later`.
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
            more.retry_at = None;
        });
    }

    /// Changes the rare properties, if it has any.
    pub(crate) fn change_more(&mut self, change: impl FnOnce(&mut More)) {
        if let Some(mut more) = self.more.take() {
            change(&mut more);
            self.more = more.boxed();
        }
    }
}

impl StoredMessage {
    /// Whether it is a dead letter from this queue, and not from an earlier one of the same name (S12). A message that was sent
    /// before the queue was created came from another one.
    pub fn dead_lettered_from(&self, queue: &QueueName, created_at: Timestamp) -> bool {
        self.sent_at > created_at && self.dead_letter.as_ref().is_some_and(|dead_letter| dead_letter.queue == *queue)
    }

    /// The same for several queues, each with the time at which it was created.
    pub fn dead_lettered_from_any(&self, queues: &BTreeMap<QueueName, Timestamp>) -> bool {
        let origin = self.dead_letter.as_ref().and_then(|dead_letter| queues.get_key_value(&dead_letter.queue));
        origin.is_some_and(|(name, created_at)| self.dead_lettered_from(name, *created_at))
    }
}

impl OutgoingMessage {
    /// Its future size in its queue's `bytes`.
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

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl From<Bytes> for Body {
    fn from(bytes: Bytes) -> Body {
        Body::Inline(bytes)
    }
}
