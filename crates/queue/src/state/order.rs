//! Order per key: the indexes that say which message is the first of its key. Locks do not change them (Q16), so
//! rollbacks, restarts and prepared branches need no code here, and memory does not grow with the keys.
//!
//! A key has a record with its first message, and a `Follower` entry for each later one. A first message is in the
//! `First` index, from which the leader dispatches. While it has a retry delay it is in the time index instead, and its
//! followers stay behind it (Q17). A message without a key is always a first message.

use std::collections::BTreeSet;

use handfast_protocol::{Order, Priority, Timestamp};
use handfast_store::{Overlay, Store, StoreError};

use super::key_lists::Removed;
use super::keys::Key;
use super::messages::{RemovableMessage, time_of};
use super::{Settled, State, records};
use crate::codec::{self, KeyRecord};
use crate::{KeyHash, MessageKey, QueueId, QueueKey, Status, StoredMessage};

/// What a log entry changed beyond the messages that the results of its commands name.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Promoted {
    /// First messages that may have become receivable.
    pub first: BTreeSet<MessageKey>,
    /// Whether the time index has a new entry.
    pub has_retries: bool,
    /// Messages that apply has created or put into a journal.
    pub placed: Vec<MessageKey>,
    pub settled: Vec<Settled>,
    /// Prepared branches for whose outcome sends have begun to wait (P210).
    pub awaited: BTreeSet<handfast_protocol::Xid>,
}

impl Promoted {
    /// Adds the changes of later entries.
    pub fn merge(&mut self, Promoted { mut first, has_retries, mut placed, mut settled, mut awaited }: Promoted) {
        self.first.append(&mut first);
        self.has_retries |= has_retries;
        self.placed.append(&mut placed);
        self.settled.append(&mut settled);
        self.awaited.append(&mut awaited);
    }
}

/// The first message of a key, and the number of all its messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyFront {
    pub first: MessageKey,
    pub messages: u64,
}

impl MessageKey {
    /// Returns a position in a keyed queue, where all messages have the default priority's level.
    pub(crate) fn keyed(queue: QueueId, sequence: u64) -> MessageKey {
        MessageKey { queue, priority_level: MessageKey::priority_level_of(Priority::default()), sequence }
    }
}

impl State {
    /// Adds a message that has just arrived to the end of its key.
    pub(super) fn join_key(
        &mut self,
        overlay: &mut Overlay<'_>,
        place: MessageKey,
        hash: Option<KeyHash>,
    ) -> Result<(), StoreError> {
        if let Some(hash) = hash
            && !self.key_lists.push(overlay, QueueKey { queue: place.queue, hash }, place.sequence)?
        {
            return Ok(());
        }
        self.list_first(overlay, place, Timestamp::default());
        Ok(())
    }

    /// Removes a message from its key. If it was the first, the next one moves up in the same entry (Q18). The message's
    /// status must still exist.
    pub(super) fn leave_key(
        &mut self,
        overlay: &mut Overlay<'_>,
        message: &RemovableMessage,
    ) -> Result<(), StoreError> {
        let place = message.key;
        if let Some(hash) = message.key_hash {
            match self.key_lists.remove(overlay, QueueKey { queue: place.queue, hash }, place.sequence)? {
                Removed::Follower => return Ok(()),
                Removed::First(None) => {}
                Removed::First(Some(next)) => {
                    let next = MessageKey::keyed(place.queue, next);
                    let not_before = self.read_status(overlay, &next)?.not_before;
                    self.list_first(overlay, next, not_before);
                }
            }
        }
        let not_before = self.read_status(overlay, &place)?.not_before;
        self.unlist_first(overlay, place, not_before, None);
        Ok(())
    }

    /// Moves a first message between the `First` index and the time index before its status becomes `status`.
    pub(super) fn reschedule_key(
        &mut self,
        overlay: &mut Overlay<'_>,
        place: MessageKey,
        status: &Status,
    ) -> Result<(), StoreError> {
        let before = self.read_status(overlay, &place)?.not_before;
        if before == status.not_before {
            return Ok(());
        }
        let message = records::must_get(overlay, &Key::Message(place), codec::decode_message)?;
        if let Some(hash) = message.key_hash(self.order_of(place.queue)) {
            let record = self.key_lists.record(overlay, QueueKey { queue: place.queue, hash })?;
            if record.is_none_or(|record| record.first != place.sequence) {
                return Ok(());
            }
        }
        self.unlist_first(overlay, place, before, time_of(&place, &message));
        self.list_first(overlay, place, status.not_before);
        Ok(())
    }

    /// Makes a message of a keyed queue receivable again if its retry delay has elapsed.
    pub(super) fn end_retry_delay(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        place: &MessageKey,
    ) -> Result<(), StoreError> {
        let status = self.read_status(overlay, place)?;
        if status.not_before == Timestamp::default() || status.not_before > now {
            return Ok(());
        }
        self.write_status(overlay, place, &Status { not_before: Timestamp::default(), ..status })
    }

    fn list_first(&mut self, overlay: &mut Overlay<'_>, place: MessageKey, not_before: Timestamp) {
        if not_before == Timestamp::default() {
            records::put(overlay, &Key::First(place.queue, place.sequence), codec::presence());
            self.promoted.first.insert(place);
        } else {
            self.put_time(overlay, not_before, place);
            self.promoted.has_retries = true;
        }
    }

    /// Keeps the entry of the time index if the message also `expires` at that time.
    fn unlist_first(
        &mut self,
        overlay: &mut Overlay<'_>,
        place: MessageKey,
        not_before: Timestamp,
        expires: Option<Timestamp>,
    ) {
        if not_before == Timestamp::default() {
            records::delete(overlay, &Key::First(place.queue, place.sequence));
            self.promoted.first.remove(&place);
        } else if expires != Some(not_before) {
            records::delete(overlay, &Key::Time(not_before, place));
        }
    }

    /// Whether an earlier message or transaction of its key is outstanding. A move leaves such a message in its queue, or
    /// it would overtake them.
    pub(super) fn waits_for_key(
        &self,
        overlay: &Overlay<'_>,
        place: &MessageKey,
        message: &StoredMessage,
    ) -> Result<bool, StoreError> {
        let Some(hash) = message.key_hash(self.order_of(place.queue)) else { return Ok(false) };
        let key = QueueKey { queue: place.queue, hash };
        let is_behind = self.key_lists.record(overlay, key)?.is_some_and(|record| record.first != place.sequence);
        Ok(is_behind || self.key_holder(&key).is_some())
    }

    /// Reports the first message of a key that is no longer held.
    pub(super) fn announce_key(&mut self, overlay: &Overlay<'_>, key: QueueKey) -> Result<(), StoreError> {
        let first = self.key_lists.record(overlay, key)?.map(|record| MessageKey::keyed(key.queue, record.first));
        self.promoted.first.extend(first);
        Ok(())
    }

    /// The order of a queue, or the default if the queue does not exist.
    pub fn order_of(&self, queue: QueueId) -> Order {
        self.queue(queue).map_or(Order::Queue, |record| record.order())
    }

    /// Returns the key of a message, or `None` if the message has none in its queue or does not exist.
    pub fn key_of(&self, overlay: &Overlay<'_>, place: &MessageKey) -> Result<Option<QueueKey>, StoreError> {
        let hash = self.read_removable(overlay, place)?.and_then(|message| message.key_hash);
        Ok(hash.map(|hash| QueueKey { queue: place.queue, hash }))
    }

    /// Returns `None` if the key has no messages.
    pub fn key_front(&self, store: &dyn Store, key: QueueKey) -> Result<Option<KeyFront>, StoreError> {
        let front = |KeyRecord { first, messages }| KeyFront { first: MessageKey::keyed(key.queue, first), messages };
        Ok(self.key_lists.record(&Overlay::new(store), key)?.map(front))
    }

    /// Returns the message of `key` that follows the one with the sequence `after`.
    pub fn next_of_key(&self, store: &dyn Store, key: QueueKey, after: u64) -> Result<Option<MessageKey>, StoreError> {
        let next = self.key_lists.follower(&Overlay::new(store), key, after)?;
        Ok(next.map(|sequence| MessageKey::keyed(key.queue, sequence)))
    }

    /// Lowers the number of cached keys, so that a short test evicts some. It changes no result.
    pub fn limit_cached_keys(&mut self, keys: usize) {
        self.key_lists.limit_cache(keys);
    }

    /// Whether the message is the first of its key and has no retry delay.
    pub fn is_first(&self, store: &dyn Store, place: &MessageKey) -> Result<bool, StoreError> {
        let key = Key::First(place.queue, place.sequence);
        Ok(store.get(key.family(), &key.encode())?.is_some())
    }

    /// Returns at most `limit` messages for which [`State::is_first`] holds, in order, after `after` or from the start.
    pub fn scan_first(
        &self,
        store: &dyn Store,
        queue: QueueId,
        after: Option<MessageKey>,
        limit: usize,
    ) -> Result<Vec<MessageKey>, StoreError> {
        let (Some(entry), start) = (self.queues.get(queue), MessageKey::keyed(queue, 0)) else { return Ok(Vec::new()) };
        let from = match after.filter(|after| *after >= start) {
            None => 0,
            Some(after) if after.priority_level == start.priority_level => after.sequence.saturating_add(1),
            Some(_) => return Ok(Vec::new()),
        };
        let (overlay, mut found) = (Overlay::new(store), Vec::new());
        for (from, end) in entry.occupied(start.priority_level, from, u64::MAX) {
            let (from, end) = (Key::First(queue, from), Key::First(queue, end));
            for (key, _) in records::range(&overlay, &from, &end, limit - found.len())? {
                let Key::First(_, sequence) = key else { unreachable!("the range holds only keys of its kind") };
                found.push(MessageKey { sequence, ..start });
            }
            if found.len() >= limit {
                break;
            }
        }
        Ok(found)
    }

    /// Returns at most `limit` messages of one priority that have a status, in order, starting at `from`.
    pub fn scan_failed(
        &self,
        store: &dyn Store,
        from: MessageKey,
        limit: usize,
    ) -> Result<Vec<MessageKey>, StoreError> {
        let end = Key::Status(MessageKey { sequence: u64::MAX, ..from });
        let found = records::range(&Overlay::new(store), &Key::Status(from), &end, limit)?;
        Ok(found
            .into_iter()
            .filter_map(|(key, _)| if let Key::Status(place) = key { Some(place) } else { None })
            .collect())
    }
}
