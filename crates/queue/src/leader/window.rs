//! The ready window of one queue: a cache of the next messages to dispatch, in order.
//!
//! The window covers the queue up to its frontier. Every unlocked message up to the frontier is in `entries` or
//! `delayed`, and the next refill reads the messages beyond it. Moving the frontier back is always safe: the messages
//! beyond it are read again, and a key that is read twice yields one entry.

use std::collections::{BTreeMap, BTreeSet};

use handfast_mutants::{Mutant, is};
use handfast_protocol::Timestamp;

use super::Sizes;
use crate::{KeyHash, MessageKey, Status, StoredMessage};

/// What the window knows about a message.
#[derive(Debug, Clone)]
pub(super) enum WindowEntry {
    /// The message has just arrived and has never failed, so it has no status to read.
    Fresh,
    /// The message must be read when it is next in line.
    Unread,
    Read(Box<Reading>),
}

#[derive(Debug, Clone)]
pub(super) struct Reading {
    pub message: StoredMessage,
    pub status: Status,
}

#[derive(Debug, Clone)]
pub(super) struct Window {
    ready_keys_max: usize,
    delayed_keys_max: usize,
    entries: BTreeMap<MessageKey, WindowEntry>,
    delayed: BTreeMap<MessageKey, Timestamp>,
    due: BTreeSet<(Timestamp, MessageKey)>,
    /// The last key that the window covers, or `None` if it covers nothing yet.
    frontier: Option<MessageKey>,
    /// The frontier is the end of the queue, so new messages are covered too.
    complete: bool,
    /// The total size of the messages cached in `entries`.
    cached: usize,
    /// Whether the last search yielded before it found a message or reached the end.
    pub unfinished: bool,
    /// The timer that is set for this queue.
    pub wake: Option<Timestamp>,
    /// The held keys that a lone consumer waits for, each with its next message and the end of the wait (Q74).
    pub key_waits: BTreeMap<KeyHash, (MessageKey, Timestamp)>,
    /// Whether the last search ended at one of these keys.
    pub awaits_key: bool,
}

impl Window {
    pub fn new(sizes: &Sizes) -> Window {
        Window {
            ready_keys_max: sizes.ready_keys_max,
            delayed_keys_max: sizes.delayed_keys_max,
            entries: BTreeMap::new(),
            delayed: BTreeMap::new(),
            due: BTreeSet::new(),
            frontier: None,
            complete: false,
            cached: 0,
            unfinished: false,
            wake: None,
            key_waits: BTreeMap::new(),
            awaits_key: false,
        }
    }

    pub fn frontier(&self) -> Option<MessageKey> {
        self.frontier
    }

    pub fn is_complete(&self) -> bool {
        self.complete
    }

    fn covers(&self, key: &MessageKey) -> bool {
        self.complete || self.frontier.is_some_and(|frontier| *key <= frontier)
    }

    /// Adds a message that was unlocked. A message beyond the frontier is left for the next refill.
    pub fn insert(&mut self, key: MessageKey, entry: WindowEntry) {
        if !self.covers(&key) {
            return;
        }
        if self.complete {
            self.frontier = self.frontier.max(Some(key));
        }
        self.put(key, entry);
        if self.entries.len() > self.ready_keys_max {
            let (last, entry) = self.entries.pop_last().expect("it is over its limit");
            self.cached -= entry.bytes();
            self.retreat_before(last);
        }
    }

    /// Returns a message that was taken but not handed out. After a retreat the window can have entries beyond its
    /// frontier, and these must not overtake the message.
    pub fn put_back(&mut self, key: MessageKey) {
        if !self.covers(&key) && self.entries.last_key_value().is_some_and(|(last, _)| key < *last) {
            self.put(key, WindowEntry::Unread);
        } else {
            self.insert(key, WindowEntry::Unread);
        }
    }

    /// Adds the next message that a refill found, and moves the frontier to it.
    pub fn append(&mut self, key: MessageKey, entry: WindowEntry) {
        self.put(key, entry);
        self.pass(key);
    }

    /// Records that the refill skipped an unavailable message.
    pub fn pass(&mut self, key: MessageKey) {
        self.frontier = self.frontier.max(Some(key));
    }

    /// Records that the refill reached the end of the queue.
    pub fn reach_end(&mut self) {
        self.complete = true;
    }

    /// Records that messages with unknown keys may have arrived at the end of the queue.
    pub fn reopen(&mut self) {
        self.complete = false;
    }

    /// Delays a message until `until`. Returns `false` and changes nothing if too many messages are already delayed.
    #[must_use]
    pub fn delay(&mut self, key: MessageKey, until: Timestamp) -> bool {
        if self.delayed.len() >= self.delayed_keys_max && !self.delayed.contains_key(&key) {
            return false;
        }
        if let Some(before) = self.delayed.insert(key, until) {
            self.due.remove(&(before, key));
        }
        self.due.insert((until, key));
        true
    }

    /// Makes delayed messages ready once their retry time has passed.
    pub fn promote_due_retries(&mut self, now: Timestamp) {
        while let Some((at, key)) = self.due.first().copied().filter(|(at, _)| *at <= now) {
            self.due.remove(&(at, key));
            self.delayed.remove(&key);
            self.insert(key, WindowEntry::Unread);
        }
    }

    /// Moves the frontier back to just before `key`, which is read again later.
    pub fn retreat_before(&mut self, key: MessageKey) {
        let before = predecessor(key);
        self.frontier = if self.complete { before } else { self.frontier.min(before) };
        self.complete = false;
        let beyond = self.delayed.split_off(&key);
        for (key, until) in beyond {
            self.due.remove(&(until, key));
        }
    }

    pub fn first(&self) -> Option<MessageKey> {
        if is(Mutant::HandsOutNewest) {
            return self.entries.last_key_value().map(|(key, _)| *key);
        }
        let has_just_arrived = |(_, entry): &(_, &WindowEntry)| matches!(entry, WindowEntry::Fresh);
        if is(Mutant::RedeliversLast)
            && let Some((key, _)) = self.entries.iter().find(has_just_arrived)
        {
            return Some(*key);
        }
        self.entries.first_key_value().map(|(key, _)| *key)
    }

    /// The number of entries that are not delayed.
    pub fn ready(&self) -> usize {
        self.entries.len()
    }

    pub fn first_delayed(&self) -> Option<(MessageKey, Timestamp)> {
        self.delayed.first_key_value().map(|(key, until)| (*key, *until))
    }

    pub fn delays_full(&self) -> bool {
        self.delayed.len() >= self.delayed_keys_max
    }

    /// The time at which the next delayed message is ready.
    pub fn next_due(&self) -> Option<Timestamp> {
        self.due.first().map(|(at, _)| *at)
    }

    pub fn take(&mut self, key: &MessageKey) -> Option<WindowEntry> {
        let entry = self.entries.remove(key)?;
        self.cached -= entry.bytes();
        Some(entry)
    }

    /// Removes a message that has been locked.
    pub fn forget(&mut self, key: &MessageKey) {
        if let Some(until) = self.delayed.remove(key) {
            self.due.remove(&(until, *key));
        }
        self.take(key);
    }

    pub fn cached(&self) -> usize {
        self.cached
    }

    pub fn keys(&self) -> impl Iterator<Item = &MessageKey> {
        self.entries.keys().chain(self.delayed.keys())
    }

    fn put(&mut self, key: MessageKey, entry: WindowEntry) {
        self.cached += entry.bytes();
        if let Some(before) = self.entries.insert(key, entry) {
            self.cached -= before.bytes();
        }
    }
}

impl WindowEntry {
    /// Returns the memory used by the cached message, if any.
    pub fn bytes(&self) -> usize {
        match self {
            WindowEntry::Fresh | WindowEntry::Unread => 0,
            WindowEntry::Read(reading) => reading.bytes(),
        }
    }
}

impl Reading {
    /// The memory used, excluding the key. Out-of-line bodies are not in memory.
    pub fn bytes(&self) -> usize {
        let inline = self.message.body.inline_len();
        let metadata = self.message.size().saturating_sub(self.message.body.len());
        size_of::<Reading>() + usize::try_from(metadata).unwrap_or(usize::MAX) + inline + self.status.error.len()
    }
}

/// Returns the position just before `key`.
pub(super) fn predecessor(key: MessageKey) -> Option<MessageKey> {
    if key.sequence > 0 {
        return Some(MessageKey { sequence: key.sequence - 1, ..key });
    }
    (key.priority_level > 0).then(|| MessageKey { priority_level: key.priority_level - 1, sequence: u64::MAX, ..key })
}
