//! How far each selector has searched its queue, so that it tests a message once (Q32). A cursor is a cache: receives
//! with the same selector share it, it outlives them, and a new one starts at the head.

use std::collections::BTreeMap;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{Order, Selector, Timestamp};

use super::limits::{CURSOR_BYTES, CURSOR_KEYS_MAX, CURSORS_BYTES_MAX, CURSORS_PER_QUEUE_MAX};
use super::waiting::WaitId;
use crate::{KeyHash, MessageKey, QueueId, QueueKey, Turn};

/// Every unlocked message before `next` that may match is in `behind`, or follows an entry of `keys` in its key.
#[derive(Debug, Clone, Default)]
pub(super) struct Cursor {
    /// The first sequence of each priority level that the search has not reached.
    pub next: [u64; 8],
    /// The messages to test again, each with the end of its retry delay if that is known.
    behind: BTreeMap<MessageKey, (Timestamp, Option<KeyHash>)>,
    /// The keys that may have a match: the turn from which to look for it, and the entry of `behind` that stands for it.
    keys: BTreeMap<KeyHash, (Turn, MessageKey)>,
    /// Whether it is still unknown if the queue has a message for the waiting receives.
    pub is_searching: bool,
    /// The first match without a key that it has moved past, because that waits after an error of the schema (P190).
    pub skipped: Option<MessageKey>,
    last_use: u64,
}

#[derive(Debug, Clone, Default)]
struct QueueCursors {
    by_selector: BTreeMap<Selector, Cursor>,
    /// The receive whose search has used up the last step. The next step begins behind it.
    yielded: Option<WaitId>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Cursors {
    by_queue: BTreeMap<QueueId, QueueCursors>,
    bytes: usize,
    uses: u64,
}

impl Cursor {
    /// Has a message tested again at this time. If too many are, the cursor moves back to the last of them. Returns
    /// whether the cursor is still past the message.
    pub fn keep(&mut self, key: MessageKey, until: Timestamp) -> bool {
        if self.has_passed(&key) {
            self.behind.entry(key).or_default().0 = until;
        }
        self.limit();
        self.has_passed(&key)
    }

    /// Has a key searched from `turn` on, when the search has passed `entry`. Returns `false` if the cursor is full.
    pub fn keep_key(&mut self, hash: KeyHash, turn: Turn, (entry, until): (MessageKey, Timestamp)) -> bool {
        self.forget_key(hash);
        self.forget(&entry);
        self.keys.insert(hash, (turn, entry));
        self.behind.insert(entry, (until, Some(hash)));
        self.limit();
        self.keys.contains_key(&hash)
    }

    fn limit(&mut self) {
        if let Some((&last, _)) = self.behind.last_key_value().filter(|_| self.behind.len() > CURSOR_KEYS_MAX) {
            self.forget(&last);
            let next = &mut self.next[usize::from(last.priority_level)];
            *next = last.sequence.min(*next);
        }
    }

    pub fn forget(&mut self, key: &MessageKey) {
        if let Some((_, Some(hash))) = self.behind.remove(key) {
            self.keys.remove(&hash);
        }
    }

    pub fn forget_key(&mut self, hash: KeyHash) {
        if let Some((_, entry)) = self.keys.remove(&hash) {
            self.behind.remove(&entry);
        }
    }

    pub fn turn_of(&self, hash: KeyHash) -> Option<Turn> {
        self.keys.get(&hash).map(|(turn, _)| *turn)
    }

    /// The first entry that the search has passed in a priority level, from this position on.
    pub fn kept_from(&self, from: MessageKey) -> Option<(MessageKey, Timestamp, Option<KeyHash>)> {
        let (key, (until, hash)) = self.behind.range(from..=MessageKey { sequence: u64::MAX, ..from }).next()?;
        self.has_passed(key).then_some((*key, *until, *hash))
    }

    /// The end of the next retry delay.
    pub fn next_due(&self, now: Timestamp) -> Option<Timestamp> {
        self.behind.values().map(|(until, _)| *until).filter(|until| *until > now).min()
    }

    pub fn has_passed(&self, key: &MessageKey) -> bool {
        key.sequence < self.next[usize::from(key.priority_level)]
    }
}

impl Cursors {
    /// Prepares the cursor for a new receive, and returns the selector that it shares with the others. To make room, it
    /// evicts the least recently used cursors that are not `in_use`. Returns `None` if that is not enough.
    pub fn open(
        &mut self,
        queue: QueueId,
        selector: &Selector,
        in_use: impl Fn(QueueId, &Selector) -> bool,
    ) -> Option<Selector> {
        let crowded = self.by_queue.get(&queue).filter(|cursors| cursors.by_selector.len() >= CURSORS_PER_QUEUE_MAX);
        if let Some(cursors) = crowded.filter(|_| is_limited(selector) && !in_use(queue, selector)) {
            let waiting = cursors.by_selector.keys().filter(|other| in_use(queue, other) && is_limited(other));
            if waiting.count() >= CURSORS_PER_QUEUE_MAX {
                return None;
            }
        }
        if self.get(queue, selector).is_none() {
            if crowded.is_some() {
                self.evict(queue..=queue, &in_use);
            }
            while self.bytes + bytes_of(selector) > CURSORS_BYTES_MAX {
                self.evict(QueueId(0)..=QueueId(u32::MAX), &in_use)?;
            }
            self.bytes += bytes_of(selector);
        }
        self.uses += 1;
        let entry = self.by_queue.entry(queue).or_default().by_selector.entry(selector.clone());
        let shared = entry.key().clone();
        let cursor = entry.or_default();
        (cursor.last_use, cursor.is_searching) = (self.uses, true);
        Some(shared)
    }

    fn evict(
        &mut self,
        among: std::ops::RangeInclusive<QueueId>,
        in_use: impl Fn(QueueId, &Selector) -> bool,
    ) -> Option<()> {
        let all = self.by_queue.range(among).flat_map(|(queue, cursors)| {
            cursors.by_selector.iter().map(move |(selector, cursor)| (cursor.last_use, *queue, selector))
        });
        let (_, queue, selector) = all.filter(|(_, queue, selector)| !in_use(*queue, selector)).min()?;
        let (selector, cursors) = (selector.clone(), self.by_queue.get_mut(&queue)?);
        cursors.by_selector.remove(&selector);
        if cursors.by_selector.is_empty() {
            self.by_queue.remove(&queue);
        }
        self.bytes -= bytes_of(&selector);
        Some(())
    }

    pub fn get(&self, queue: QueueId, selector: &Selector) -> Option<&Cursor> {
        self.by_queue.get(&queue)?.by_selector.get(selector)
    }

    pub fn of_waiting(&mut self, queue: QueueId, selector: &Selector) -> &mut Cursor {
        let cursor = self.by_queue.get_mut(&queue).and_then(|cursors| cursors.by_selector.get_mut(selector));
        cursor.expect("the cursor of a waiting receive is never evicted")
    }

    /// Records a message that may have become receivable.
    #[inline]
    pub fn note_available(&mut self, key: MessageKey) {
        if let Some(cursors) = self.by_queue.get_mut(&key.queue).filter(|_| !is(Mutant::SelectsOnce)) {
            for cursor in cursors.by_selector.values_mut() {
                cursor.keep(key, Timestamp::default());
            }
        }
    }

    /// Records that a message with a key is back, before which its key may have been searched.
    pub fn note_returned(&mut self, place: MessageKey, (key, turn): (QueueKey, Turn)) {
        for cursor in self.of_queue(key.queue).filter(|_| !is(Mutant::SelectsOnce)) {
            cursor.keep(place, Timestamp::default());
            if let Some((from, entry)) = cursor.keys.get_mut(&key.hash) {
                *from = turn.min(*from);
                cursor.behind.insert(*entry, (Timestamp::default(), Some(key.hash)));
            }
        }
    }

    /// Records that a message has left, so that its key need not wait for its retry delay.
    #[inline]
    pub fn note_removed(&mut self, key: &MessageKey) {
        let entries = self.of_queue(key.queue).filter_map(|cursor| cursor.behind.get_mut(key));
        entries.for_each(|(until, _)| *until = Timestamp::default());
    }

    fn of_queue(&mut self, queue: QueueId) -> impl Iterator<Item = &mut Cursor> {
        self.by_queue.get_mut(&queue).into_iter().flat_map(|cursors| cursors.by_selector.values_mut())
    }

    /// Moves the queue's cursors to its head, because they may have skipped messages whose keys are unknown.
    pub fn rewind(&mut self, queue: QueueId) {
        for cursor in self.of_queue(queue) {
            *cursor = Cursor { is_searching: true, last_use: cursor.last_use, ..Cursor::default() };
        }
    }

    /// The queue must have no waiting receives.
    pub fn remove(&mut self, queue: QueueId) {
        let removed = self.by_queue.remove(&queue).unwrap_or_default();
        self.bytes -= removed.by_selector.keys().map(bytes_of).sum::<usize>();
    }

    pub fn replace_yielded(&mut self, queue: QueueId, wait: Option<WaitId>) -> Option<WaitId> {
        std::mem::replace(&mut self.by_queue.get_mut(&queue)?.yielded, wait)
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

/// A selector that only names a correlation id or a key is exempt from the queue's limit, as a receive by key is.
fn is_limited(selector: &Selector) -> bool {
    selector.key(Order::Correlation).is_none() && selector.key(Order::Key).is_none()
}

fn bytes_of(selector: &Selector) -> usize {
    CURSOR_BYTES + selector.bytes()
}
