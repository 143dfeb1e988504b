//! What the leader remembers of messages that have returned to their queues (P130), and of their consumers' commits
//! (P133).

use core::net::IpAddr;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use handfast_protocol::{MessageId, Timestamp, UserId};

use super::Received;
use super::limits::{ERRORS_MAX, OUTAGES_IN_PLACE, RETURNED_MAX};
use super::purge::full_range;
use crate::{Blame, GroupId, MessageKey, QueueId};

/// The user and the host of a consumer.
pub(super) type Origin = (UserId, Option<IpAddr>);

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct History {
    pub deliveries: u32,
    /// The returns with a delay that the consumer has asked for (Q38).
    pub postponements: u32,
    pub postponed_for: Duration,
    /// The first of these returns.
    pub postponed_since: Option<Timestamp>,
    /// The counted failures since the last postponement or outage, and the time of the first (Q73).
    pub counted: u32,
    pub counted_since: Timestamp,
    pub first_returned_at: Timestamp,
    /// The returns with a blame, the time of the first, and the number of the last.
    pub failures: u32,
    pub failing_since: Option<Timestamp>,
    pub failure_number: u64,
    /// Identifies the error of the last failure, whose text may be forgotten.
    pub error_group: GroupId,
    pub has_timed_out: bool,
    pub was_dropped: bool,
    /// Whether its batch has failed without a count, so that it must come alone (Q30).
    pub has_failed_in_batch: bool,
    /// If other messages had to wait for it after its last failure or postponement, the end of its retry delay.
    pub awaited_until: Option<Timestamp>,
    /// The returns that were put down to an outage since a resource was last seen down.
    pub outages: u32,
    /// Since when other messages have had to wait for it, in an outage that the server does not see (P134).
    pub blocks_since: Option<Timestamp>,
    /// Since when each of its failures has been a conflict (P191).
    pub conflicts_since: Option<Timestamp>,
    /// How often it has waited after an error of the schema, and in which group last, unless that was released (P190).
    pub schema_waits: u32,
    pub waited_in: Option<GroupId>,
    /// The end of the retry delay of its last count, if it has waited instead.
    pub uncounted_until: Timestamp,
    /// The number of its last return.
    pub number: u64,
}

impl History {
    /// The history after a postponement, which ends a run of failures.
    pub fn postponed(self, now: Timestamp, delay: Duration) -> History {
        let History { deliveries, first_returned_at, failures, failure_number, .. } = self;
        let postponements = self.postponements.saturating_add(1);
        let (postponed_for, postponed_since) =
            (self.postponed_for.saturating_add(delay), self.postponed_since.or(Some(now)));
        History {
            deliveries,
            postponements,
            postponed_for,
            postponed_since,
            first_returned_at,
            failures,
            failure_number,
            ..History::default()
        }
    }

    /// Whether the message has failed in so many outages that it may be their cause.
    pub fn is_suspect(self) -> bool {
        self.outages >= OUTAGES_IN_PLACE || self.schema_waits > 0
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Returned {
    by_key: BTreeMap<MessageKey, History>,
    /// The messages that wait in `+later` (Q11), and come back with another key.
    set_aside: BTreeMap<MessageId, (QueueId, History)>,
    /// The held messages that an operator has rejected, until their delivery ends.
    rejections: BTreeMap<MessageKey, (MessageId, Blame)>,
    /// For the consumers that have reported an outage, the number of returns at their last commit in that queue.
    commits: BTreeMap<(QueueId, Origin), u64>,
    /// The latest errors, by [`History::failure_number`].
    errors: BTreeMap<u64, Arc<str>>,
    /// The number of returns so far, which orders returns and commits.
    count: u64,
    /// A message that had arrived by this time may have had returns that are not recorded here.
    pub incomplete_until: Option<Timestamp>,
}

impl Returned {
    pub fn of(&self, key: &MessageKey) -> History {
        self.by_key.get(key).copied().unwrap_or_default()
    }

    pub fn contains(&self, key: &MessageKey) -> bool {
        self.by_key.contains_key(key)
    }

    /// Like [`Returned::of`], but also finds a message that was set aside.
    pub fn of_message(&self, key: &MessageKey, id: MessageId) -> History {
        self.by_key.get(key).or_else(|| Some(&self.set_aside.get(&id)?.1)).copied().unwrap_or_default()
    }

    pub fn in_queue(&self, queue: QueueId) -> impl Iterator<Item = (&MessageKey, &History)> {
        let (from, through) = full_range(queue);
        self.by_key.range(from..=through)
    }

    /// The messages that were set aside from this queue. Some may have left `+later` since.
    pub fn set_aside_from(&self, queue: QueueId) -> impl Iterator<Item = (MessageId, &History)> {
        self.set_aside.iter().filter(move |(_, (from, _))| *from == queue).map(|(id, (_, history))| (*id, history))
    }

    pub fn reject_on_return(&mut self, key: MessageKey, id: MessageId, blame: Blame) {
        self.rejections.entry(key).or_insert((id, blame));
    }

    pub fn rejection(&self, key: &MessageKey) -> Option<&Blame> {
        self.rejections.get(key).map(|(_, blame)| blame)
    }

    pub fn rejected_in(&self, queue: QueueId) -> impl Iterator<Item = (MessageId, MessageKey)> {
        let (from, through) = full_range(queue);
        self.rejections.range(from..=through).map(|(key, (id, _))| (*id, *key))
    }

    pub fn error(&self, history: History) -> Option<&str> {
        self.errors.get(&history.failure_number).map(|error| &**error)
    }

    pub fn len(&self) -> usize {
        self.by_key.len() + self.set_aside.len() + self.commits.len()
    }

    /// Records one more return of a message, which is a failure if it has an error.
    pub fn record(&mut self, now: Timestamp, key: MessageKey, mut history: History, error: Option<&Arc<str>>) {
        self.count += 1;
        self.rejections.remove(&key);
        if history.deliveries == 0 {
            history.first_returned_at = now;
        }
        if let Some(error) = error {
            self.errors.remove(&std::mem::replace(&mut history.failure_number, self.count));
            self.errors.insert(self.count, Arc::clone(error));
            if self.errors.len() > ERRORS_MAX {
                self.errors.pop_first();
            }
            history.failures = history.failures.saturating_add(1);
            history.failing_since.get_or_insert(now);
        }
        let deliveries = history.deliveries.saturating_add(1);
        self.by_key.insert(key, History { deliveries, number: self.count, ..history });
    }

    /// Records what the store has of a message that has returned under an earlier leader.
    pub fn restore(&mut self, key: MessageKey, history: History) {
        self.by_key.insert(key, History { number: self.count, ..history });
    }

    /// Precedes the return of a dropped transaction's messages. Returns whether one of them was dropped before (Q64).
    pub fn note_drop(&mut self, keys: &[MessageKey]) -> bool {
        let is_again = keys.iter().any(|key| self.of(key).was_dropped);
        keys.iter().for_each(|key| self.by_key.entry(*key).or_default().was_dropped = true);
        is_again
    }

    /// Forgets all but the latest returns if the limit is reached, and returns whether it has.
    pub fn make_room(&mut self, now: Timestamp) -> bool {
        let is_full = self.len() >= RETURNED_MAX;
        if is_full {
            let oldest = self.count.saturating_sub(RETURNED_MAX as u64 / 2);
            self.by_key.retain(|_, history| history.number > oldest);
            self.set_aside.retain(|_, (_, history)| history.number > oldest);
            self.commits.clear();
            self.incomplete_until = Some(now);
        }
        is_full
    }

    pub fn forget(&mut self, key: &MessageKey) -> Option<History> {
        self.rejections.remove(key);
        self.by_key.remove(key).inspect(|history| _ = self.errors.remove(&history.failure_number))
    }

    /// Covers the messages that wait with one error, or with any, and those that a round is trying.
    pub fn forget_schema_waits(&mut self, queue: QueueId, only: Option<GroupId>) {
        let (from, through) = full_range(queue);
        let histories = self.by_key.range_mut(from..=through).map(|(_, history)| history);
        for history in histories.filter(|history| only.is_none() || history.waited_in == only) {
            (history.schema_waits, history.waited_in) = (0, None);
        }
    }

    pub fn set_aside(&mut self, key: &MessageKey, id: MessageId) {
        self.set_aside.extend(self.by_key.remove(key).map(|history| (id, (key.queue, history))));
    }

    /// Gives a message that was set aside its history again.
    pub fn take_back(&mut self, key: MessageKey, id: MessageId) {
        if let Some((_, history)) = self.set_aside.remove(&id) {
            self.by_key.insert(key, history);
        }
    }

    /// Adds to a message what its reader is told about earlier deliveries.
    pub fn mark(&self, mut received: Received) -> Received {
        received.deliveries = self.of_message(&received.key, received.message.id).deliveries;
        received.maybe_redelivered = Some(received.message.arrived_at) <= self.incomplete_until;
        received
    }

    /// Starts to record the consumer's commits in this queue.
    pub fn watch(&mut self, queue: QueueId, origin: Origin) {
        self.commits.entry((queue, origin)).or_default();
    }

    pub fn note_commit(&mut self, queue: QueueId, origin: Origin) {
        if let Some(last) = self.commits.get_mut(&(queue, origin)) {
            *last = self.count;
        }
    }

    /// Whether the consumer has committed another message of the queue since the last return of this one.
    pub fn has_committed_since(&self, key: &MessageKey, origin: Origin) -> bool {
        let (history, commit) = (self.by_key.get(key), self.commits.get(&(key.queue, origin)));
        history.zip(commit).is_some_and(|(history, commit)| *commit >= history.number)
    }
}
