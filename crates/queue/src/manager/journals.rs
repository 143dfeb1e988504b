//! Keeps journals within their age and their quota. Only the leader does so, with ordinary sweeps: a commit never has to remove what
//! others have received (Q15).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use handfast_protocol::{QueuePart, Timestamp};
use handfast_store::StoreError;

use super::Manager;
use super::removals::{Kind, Removal};
use super::turn::Turn;
use crate::command::RemovalFate;
use crate::{MessageKey, QueueId, QueueRecord};

/// A journal may be a sixteenth above its quota before its oldest messages go, so that many of them go together.
const SLACK: u64 = 16;

/// The shortest time between two looks at the age of a journal's messages.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// The time of the next look at each journal that has messages and an age.
#[derive(Debug, Clone, Default)]
pub(super) struct JournalLooks {
    at: BTreeMap<QueueId, Timestamp>,
    due: BTreeSet<(Timestamp, QueueId)>,
}

impl JournalLooks {
    fn set(&mut self, journal: QueueId, at: Timestamp) {
        self.cancel(journal);
        self.at.insert(journal, at);
        self.due.insert((at, journal));
    }

    fn cancel(&mut self, journal: QueueId) {
        if let Some(at) = self.at.remove(&journal) {
            self.due.remove(&(at, journal));
        }
    }

    pub fn next(&self) -> Option<Timestamp> {
        self.due.first().map(|(at, _)| *at)
    }

    fn pop_due(&mut self, now: Timestamp) -> Option<QueueId> {
        let (_, journal) = self.due.first().copied().filter(|(at, _)| *at <= now)?;
        self.cancel(journal);
        Some(journal)
    }
}

impl Manager {
    /// A new leader looks at every journal once.
    pub(super) fn look_at_journals(&mut self, turn: &Turn<'_>) {
        self.stirred.extend(turn.state.journals());
    }

    /// A setting of the queue has changed.
    pub(super) fn look_again(&mut self, queue: QueueId) {
        let journal = queue.with(QueuePart::Journal);
        self.journal_looks.cancel(journal);
        self.stirred.insert(journal);
    }

    /// The oldest messages of some journals may be over the age.
    pub(super) fn look_at_old_journals(&mut self, now: Timestamp) {
        while let Some(journal) = self.journal_looks.pop_due(now) {
            self.stirred.insert(journal);
        }
    }

    /// Something has changed in the journal: the oldest messages may have to go.
    pub(super) fn trim_journal(&mut self, turn: &mut Turn<'_>, journal: QueueId) -> Result<(), StoreError> {
        let record = turn.state.queue(journal).filter(|record| record.messages > 0 && record.deleting.is_none());
        let (Some(record), Some(whole)) = (record, turn.state.queue(journal.whole())) else { return Ok(()) };
        if self.removals.has(journal) || self.looks_soon(turn, journal) {
            return Ok(());
        }
        let quota = whole.settings.journal_quota.unwrap_or(u64::MAX);
        if record.bytes > quota.saturating_add(quota / SLACK) {
            let excess = u128::from(record.bytes - quota) * u128::from(record.messages);
            let count = excess.div_ceil(u128::from(record.bytes));
            let all = super::purge::what_is_there(record);
            self.trim(turn, journal, all, u64::try_from(count).unwrap_or(u64::MAX));
            return Ok(());
        }
        let Some(age) = whole.settings.journal.filter(|_| !self.journal_looks.at.contains_key(&journal)) else {
            return Ok(());
        };
        let first = first_of(record);
        let since = Timestamp(turn.now.0.saturating_sub(u64::try_from(age.as_millis()).unwrap_or(u64::MAX)));
        let kept = turn.state.first_since(turn.store, first, since)?;
        if kept > first {
            let last = MessageKey { sequence: kept.sequence - 1, ..kept };
            self.trim(turn, journal, VecDeque::from([(first, last)]), u64::MAX);
            return Ok(());
        }
        let oldest = turn.state.first_came_at(turn.store, first)?.unwrap_or(turn.now);
        let next = oldest.after(age).max(turn.now.after(LOOK_EVERY));
        self.journal_looks.set(journal, next);
        Ok(())
    }

    /// Messages that somebody holds stay, so a second look at once would find them again. The next one comes soon.
    fn looks_soon(&mut self, turn: &Turn<'_>, journal: QueueId) -> bool {
        let soon = turn.now.after(LOOK_EVERY);
        let Some(next) = self.journal_looks.at.get(&journal).copied().filter(|_| self.is_held(turn, journal)) else {
            return false;
        };
        if next > soon {
            self.journal_looks.cancel(journal);
            self.journal_looks.set(journal, soon);
        }
        true
    }

    fn is_held(&self, turn: &Turn<'_>, journal: QueueId) -> bool {
        self.locks.count(journal) > 0 || turn.state.in_doubt_on(journal) > 0
    }

    fn trim(&mut self, turn: &mut Turn<'_>, journal: QueueId, ranges: VecDeque<(MessageKey, MessageKey)>, left: u64) {
        if self.is_held(turn, journal) {
            self.journal_looks.set(journal, turn.now.after(LOOK_EVERY));
        }
        let purge = Removal { left, ..Removal::of_nobody(Kind::Purge, RemovalFate::Discard, ranges) };
        self.removals.push(journal, purge);
        self.start_first_removal(turn, journal);
    }
}

/// The first place of a journal. Its messages are in the order in which they were received.
fn first_of(record: &QueueRecord) -> MessageKey {
    let band = MessageKey::band_of(handfast_protocol::Priority::default());
    MessageKey { queue: record.id, band, sequence: record.head[usize::from(band)] }
}
