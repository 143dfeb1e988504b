//! Order per key: the indexes that say which message is the first of its key. Locks do not change them (Q16), so
//! rollbacks, restarts and prepared branches need no code here, and memory does not grow with the keys.
//!
//! A key has a record with its first message, and a `Follower` entry for each later one. A first message is in the
//! `First` index. While it has a retry delay it is in the time index instead, and its followers stay behind it (Q17).
//!
//! Messages without a key need no index, until one with a key arrives at their priority. From there on, and until the
//! queue is empty, they are *listed* in the `First` index too, so that the leader can search it instead of the queue.

use std::collections::BTreeSet;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{Order, Priority, Timestamp};
use handfast_store::{Overlay, Store, StoreError};

use super::key_lists::Place;
use super::keys::Key;
use super::messages::{RemovableMessage, time_of};
use super::queues::QueueEntry;
use super::{Settled, State, records};
use crate::codec::{self, KeyRecord};
use crate::limits::ORDER_LEVEL;
use crate::{KeyHash, MessageKey, QueueId, QueueKey, Status, StoredMessage, Turn};

/// What a log entry changed beyond the messages that the results of its commands name.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Promoted {
    /// First messages that may have become receivable.
    pub first: BTreeSet<MessageKey>,
    /// Queues in which a key has gained a message before its end.
    pub reordered: BTreeSet<QueueId>,
    /// Whether the time index has a new entry.
    pub has_retries: bool,
    /// Whether messages are held for a lost sender, or no longer (Q79, Q80).
    pub has_changed_senders: bool,
    /// Messages that apply has created or put into a journal.
    pub placed: Vec<MessageKey>,
    pub settled: Vec<Settled>,
    /// Prepared branches for whose outcome sends have begun to wait (P210).
    pub awaited: BTreeSet<handfast_protocol::Xid>,
}

impl Promoted {
    /// Adds the changes of later entries.
    pub fn merge(
        &mut self,
        Promoted { mut first, mut reordered, has_retries, has_changed_senders, mut placed, mut settled, mut awaited }: Promoted,
    ) {
        self.first.append(&mut first);
        self.reordered.append(&mut reordered);
        self.has_retries |= has_retries;
        self.has_changed_senders |= has_changed_senders;
        self.placed.append(&mut placed);
        self.settled.append(&mut settled);
        self.awaited.append(&mut awaited);
    }
}

/// The first message of a key, and the number of all its messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyFront {
    pub first: Turn,
    pub messages: u64,
}

impl QueueEntry {
    /// Notes that a priority level has a message with a key, so that later ones without a key are listed (Q70).
    pub(super) fn list_new_messages(&mut self, priority_level: u8) {
        let at = usize::from(priority_level);
        self.marks.get_or_insert_default().listed_from[at].get_or_insert(self.record.next_sequence[at]);
    }

    /// The sequence from which the messages without a key are listed. `level` is the feature level.
    fn listed_from(&self, level: u16, priority_level: u8) -> Option<u64> {
        if level < ORDER_LEVEL {
            return (self.record.order() != Order::Queue).then_some(0);
        }
        self.marks.as_ref()?.listed_from[usize::from(priority_level)]
    }
}

impl State {
    /// The key that orders a stored message.
    pub fn key_hash(&self, place: &MessageKey, message: &StoredMessage) -> Option<KeyHash> {
        message.key_hash_in(place.queue, self.order_of(place.queue)).filter(|_| self.is_indexed(place))
    }

    /// Whether keys count in this queue. Below level 33, they do not with the default order.
    pub fn counts_keys(&self, queue: QueueId) -> bool {
        queue.part().is_none() && (self.level >= ORDER_LEVEL || self.order_of(queue) != Order::Queue)
    }

    fn is_indexed(&self, place: &MessageKey) -> bool {
        let unindexed = self.unindexed(place.queue).map(|ranges| ranges[usize::from(place.priority_level)]);
        self.counts_keys(place.queue) && unindexed.is_none_or(|(from, end)| !(from..end).contains(&place.sequence))
    }

    /// The sequence from which [`State::scan_first`] finds all receivable messages of a priority level, if any.
    pub fn listed_from(&self, queue: QueueId, priority_level: u8) -> Option<u64> {
        self.queues.get(queue)?.listed_from(self.level, priority_level)
    }

    /// Whether a transaction that holds a message of the queue may keep others from receiving the next.
    pub fn has_order(&self, queue: QueueId) -> bool {
        let marks = self.queues.get(queue).and_then(|entry| entry.marks.as_ref());
        self.order_of(queue) != Order::Queue || marks.is_some_and(|marks| marks.listed_from != [None; 8])
    }

    pub(super) fn is_listed(&self, place: &MessageKey) -> bool {
        self.listed_from(place.queue, place.priority_level).is_some_and(|from| from <= place.sequence)
    }

    /// The priority level of a new message. Messages that are forwarded or distributed are read by level, so there a
    /// key's messages share one (Q70).
    pub(super) fn level_for(
        &self,
        overlay: &Overlay<'_>,
        queue: QueueId,
        priority: Priority,
        hash: Option<KeyHash>,
    ) -> Result<u8, StoreError> {
        let is_passed_on = || queue.is_outgoing() || self.topics().contains(&queue);
        if let Some(hash) = hash.filter(|_| is_passed_on() && !is(Mutant::ForwardsKeyByPriority))
            && let Some(record) = self.key_lists.record(overlay, QueueKey { queue, hash })?
        {
            return Ok(record.first.place_in(queue).priority_level);
        }
        Ok(MessageKey::priority_level_of(priority))
    }

    /// Adds a message that has just been stored to its key. It must have no status.
    pub(super) fn join_key(
        &mut self,
        overlay: &mut Overlay<'_>,
        place: MessageKey,
        key: Option<(KeyHash, Turn)>,
    ) -> Result<(), StoreError> {
        match key.filter(|_| self.is_indexed(&place)) {
            Some((hash, turn)) => self.insert_in_key(overlay, QueueKey { queue: place.queue, hash }, turn)?,
            None if self.is_listed(&place) => self.list_first(overlay, place, Timestamp::default()),
            None => {}
        }
        Ok(())
    }

    pub(super) fn insert_in_key(
        &mut self,
        overlay: &mut Overlay<'_>,
        key: QueueKey,
        turn: Turn,
    ) -> Result<(), StoreError> {
        let Place::First(behind) = self.key_lists.insert(overlay, key, turn)? else { return Ok(()) };
        if let Some(behind) = behind.map(|behind| behind.place_in(key.queue)) {
            let message = records::must_get(overlay, &Key::Message(behind), codec::decode_message)?;
            let not_before = self.read_status(overlay, &behind)?.not_before;
            self.unlist_first(overlay, behind, not_before, time_of(&behind, &message));
        }
        self.promote(overlay, turn.place_in(key.queue))
    }

    fn promote(&mut self, overlay: &mut Overlay<'_>, place: MessageKey) -> Result<(), StoreError> {
        let not_before = self.read_status(overlay, &place)?.not_before;
        self.list_first(overlay, place, not_before);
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
        let hash = message.key_hash.filter(|_| self.is_indexed(&place));
        match hash.map(|hash| QueueKey { queue: place.queue, hash }) {
            Some(key) => match self.key_lists.remove(overlay, key, message.turn)? {
                Place::Follower => return Ok(()),
                Place::First(None) => {}
                Place::First(Some(next)) => self.promote(overlay, next.place_in(place.queue))?,
            },
            None if !self.is_listed(&place) => return Ok(()),
            None if self.level >= ORDER_LEVEL && self.has_statuses(place.queue) => {
                self.unlist_first(overlay, place, Timestamp::default(), None);
            }
            None => {}
        }
        let not_before = self.read_status(overlay, &place)?.not_before;
        self.unlist_first(overlay, place, not_before, None);
        Ok(())
    }

    /// Moves a first message between the `First` index and the time index before its status becomes `status`. From
    /// level 33 on, a message without a key stays listed, and the leader keeps track of its delay.
    pub(super) fn reschedule_key(
        &mut self,
        overlay: &mut Overlay<'_>,
        place: MessageKey,
        status: &Status,
    ) -> Result<(), StoreError> {
        let before = self.read_status(overlay, &place)?.not_before;
        if before == status.not_before || !self.counts_keys(place.queue) {
            return Ok(());
        }
        let message = records::must_get(overlay, &Key::Message(place), codec::decode_message)?;
        let hash = self.key_hash(&place, &message);
        if hash.map_or(Ok(!self.is_listed(&place)), |hash| self.is_follower(overlay, &place, hash))? {
            return Ok(());
        }
        self.unlist_first(overlay, place, before, time_of(&place, &message));
        let is_timed = hash.is_some() || self.level < ORDER_LEVEL;
        self.list_first(overlay, place, if is_timed { status.not_before } else { Timestamp::default() });
        Ok(())
    }

    fn is_follower(&self, overlay: &Overlay<'_>, place: &MessageKey, hash: KeyHash) -> Result<bool, StoreError> {
        let record = self.key_lists.record(overlay, QueueKey { queue: place.queue, hash })?;
        Ok(record.is_none_or(|record| record.first.place_in(place.queue) != *place))
    }

    /// Makes a message receivable again if its retry delay has elapsed.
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
            records::put(overlay, &Key::First(place), codec::presence());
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
            records::delete(overlay, &Key::First(place));
            self.promoted.first.remove(&place);
        } else if expires != Some(not_before) {
            records::delete(overlay, &Key::Time(not_before, place));
        }
    }

    /// Returns the message of this one's key that a move may take now: its first, unless the key is held. A message
    /// without a key gets its own position.
    pub(super) fn next_to_move(
        &self,
        overlay: &Overlay<'_>,
        place: &MessageKey,
        message: &StoredMessage,
    ) -> Result<Option<MessageKey>, StoreError> {
        let Some(hash) = self.key_hash(place, message) else { return Ok(Some(*place)) };
        let key = QueueKey { queue: place.queue, hash };
        let record = self.key_lists.record(overlay, key)?.filter(|_| !self.held_keys.awaits_databases(&key));
        Ok(record.map(|record| record.first.place_in(place.queue)))
    }

    /// Reports the first message of a key that is no longer held.
    pub(super) fn announce_key(&mut self, overlay: &Overlay<'_>, key: QueueKey) -> Result<(), StoreError> {
        let first = self.key_lists.record(overlay, key)?.map(|record| record.first.place_in(key.queue));
        self.promoted.first.extend(first);
        Ok(())
    }

    /// The order of a queue, or the default if the queue does not exist.
    pub fn order_of(&self, queue: QueueId) -> Order {
        self.queue(queue).map_or(Order::Queue, |record| record.order())
    }

    /// Returns the key of a message and its turn, or `None` if the message has none in its queue or does not exist.
    pub fn key_of(&self, overlay: &Overlay<'_>, place: &MessageKey) -> Result<Option<(QueueKey, Turn)>, StoreError> {
        let message = self.read_removable(overlay, place)?.filter(|_| self.is_indexed(place));
        Ok(message.and_then(|message| Some((QueueKey { queue: place.queue, hash: message.key_hash? }, message.turn))))
    }

    /// Returns `None` if the key has no messages.
    pub fn key_front(&self, store: &dyn Store, key: QueueKey) -> Result<Option<KeyFront>, StoreError> {
        let front = |KeyRecord { first, messages }| KeyFront { first, messages };
        Ok(self.key_lists.record(&Overlay::new(store), key)?.map(front))
    }

    /// Returns the message of `key` that follows the one with the turn `after`, which may have left.
    pub fn next_of_key(&self, store: &dyn Store, key: QueueKey, after: Turn) -> Result<Option<Turn>, StoreError> {
        match self.key_front(store, key)? {
            Some(front) if front.first <= after => self.key_lists.follower(&Overlay::new(store), key, after),
            front => Ok(front.map(|front| front.first)),
        }
    }

    /// Returns the message before this one in its key, unless the queue has no lower priority than this one's.
    pub fn predecessor_in_key(
        &self,
        store: &dyn Store,
        place: MessageKey,
        message: &StoredMessage,
    ) -> Result<Option<MessageKey>, StoreError> {
        let is_lowest = || !self.has_levels(place.queue, |level| level > place.priority_level);
        let Some(hash) = self.key_hash(&place, message).filter(|_| !is_lowest()) else { return Ok(None) };
        let key = QueueKey { queue: place.queue, hash };
        let before = self.key_lists.predecessor(&Overlay::new(store), key, message.turn_at(place))?;
        Ok(before.map(|turn| turn.place_in(place.queue)))
    }

    /// Whether the queue may have messages at one of these priority levels.
    pub fn has_levels(&self, queue: QueueId, is_wanted: impl Fn(u8) -> bool) -> bool {
        let mut levels = self.queue(queue).into_iter().flat_map(|it| (0..).zip(it.head.iter().zip(it.next_sequence)));
        levels.any(|(level, (head, next))| *head < next && is_wanted(level))
    }

    /// Lowers the number of cached keys, so that a short test evicts some. It changes no result.
    pub fn limit_cached_keys(&mut self, keys: usize) {
        self.key_lists.limit_cache(keys);
    }

    /// Whether the message is in the `First` index.
    pub fn is_first(&self, store: &dyn Store, place: &MessageKey) -> Result<bool, StoreError> {
        let key = Key::First(*place);
        Ok(store.get(key.family(), &key.encode())?.is_some())
    }

    /// Returns at most `limit` messages of one priority for which [`State::is_first`] holds, in order, starting at
    /// `from`.
    pub fn scan_first(&self, store: &dyn Store, from: MessageKey, limit: usize) -> Result<Vec<MessageKey>, StoreError> {
        let Some(entry) = self.queues.get(from.queue) else { return Ok(Vec::new()) };
        let (overlay, mut found) = (Overlay::new(store), Vec::new());
        let at = |sequence| Key::First(MessageKey { sequence, ..from });
        for (start, end) in entry.occupied(from.priority_level, from.sequence, u64::MAX) {
            for (key, _) in records::range(&overlay, &at(start), &at(end), limit - found.len())? {
                let Key::First(place) = key else { unreachable!("the range holds only keys of its kind") };
                found.push(place);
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
