//! Read access to the state for the leader. The store passed in must contain everything applied so far.

use std::ops::ControlFlow;

use bytes::Bytes;
use handfast_mutants::{Mutant, is};
use handfast_protocol::{ProducerName, QueueName, Timestamp, Xid};
use handfast_store::{Family, Overlay, Store, StoreError};

use super::branches::PreparedBranch;
use super::empty_ranges::PRIORITY_LEVELS;
use super::keys::{Key, KeyKind};
use super::messages::{RemovableMessage, first_stored};
use super::producers::ProducerPlace;
use super::{State, records};
use crate::codec::{self, ProducerRecord};
use crate::command::RemovalFate;
use crate::{BodyId, Loads, MessageKey, QueueId, QueueRecord, Status, StoredMessage, Tally};

impl State {
    /// Returns a queue by id, even if it is being deleted.
    pub fn queue(&self, id: QueueId) -> Option<&QueueRecord> {
        self.queues.get(id).map(|entry| &entry.record)
    }

    /// Returns a queue or a part by name. A queue that is being deleted has no name and is not found.
    pub fn queue_named(&self, name: &QueueName) -> Option<&QueueRecord> {
        self.queue(self.queues.named(name)?)
    }

    /// Returns the queues in name order, excluding parts and queues that are being deleted.
    pub fn queues(&self) -> impl Iterator<Item = &QueueRecord> {
        self.queues.in_use()
    }

    /// Like [`State::queues`], for those whose names follow `after`.
    pub fn queues_after(&self, after: Option<&QueueName>) -> impl Iterator<Item = &QueueRecord> + use<'_> {
        self.queues.in_use_after(after.map_or("", QueueName::folded))
    }

    /// Returns the queues and parts from this id on, in the order of their ids, even if they are being deleted.
    pub fn queues_from(&self, from: QueueId) -> impl Iterator<Item = &QueueRecord> {
        self.queues.all_from(from).map(|entry| &entry.record)
    }

    /// The number of queues that count toward their limit.
    pub fn queue_count(&self) -> usize {
        self.queues.len()
    }

    /// Returns the lowercase names of the queues that [`State::queues`] returns.
    pub fn names(&self) -> impl Iterator<Item = (&str, QueueId)> {
        self.queues.names()
    }

    /// Returns the queues that are being deleted, each with what happens to its messages. A new leader finishes these
    /// deletes.
    pub fn deleting(&self) -> impl Iterator<Item = (QueueId, RemovalFate)> {
        self.queues.all().filter_map(|entry| Some((entry.record.id, entry.record.deleting?)))
    }

    /// Returns a queue's message counters since the start of the epoch.
    pub fn tally_of(&self, queue: QueueId) -> Tally {
        self.queues.get(queue).map(|entry| entry.tally.0).unwrap_or_default()
    }

    pub fn tally(&self) -> Tally {
        self.queues.tally_of_all()
    }

    /// The arrival time of the oldest message in the queue, of any priority, locked or not.
    pub fn oldest(&self, store: &dyn Store, name: &QueueName) -> Result<Option<Timestamp>, StoreError> {
        let Some((id, entry)) = self.queues.named(name).and_then(|id| Some((id, self.queues.get(id)?))) else {
            return Ok(None);
        };
        let (overlay, mut oldest) = (Overlay::new(store), None);
        for priority_level in 0..PRIORITY_LEVELS {
            if let Some(sequence) =
                first_stored(&overlay, id, priority_level, &entry.occupied(priority_level, 0, u64::MAX))?
            {
                let first = self.read_message(&overlay, &MessageKey { queue: id, priority_level, sequence })?;
                oldest = oldest.into_iter().chain(first.map(|message| message.arrived_at)).min();
            }
        }
        Ok(oldest)
    }

    /// The branch that holds the message: a prepared one that received it, or the sender of a held send.
    pub fn holder(&self, key: &MessageKey) -> Option<&Xid> {
        self.branches.holder(key)
    }

    /// Returns at most `limit` messages that have a [holder](State::holder) in one priority level of a queue, in order,
    /// starting at `from`.
    pub fn scan_held(&self, from: MessageKey, limit: usize) -> impl Iterator<Item = MessageKey> {
        self.branches.held_from(from, limit).into_iter().take(limit)
    }

    /// The number of messages of the queue that have a holder.
    pub fn in_doubt_on(&self, queue: QueueId) -> u64 {
        self.branches.in_doubt_on(queue)
    }

    /// Returns the load that prepared branches will add to each queue.
    pub fn promised(&self) -> &Loads {
        self.branches.promised()
    }

    /// The bytes of all messages in all queues, without journals.
    pub fn stored_bytes(&self) -> u64 {
        self.queues.bytes()
    }

    pub fn branches(&self) -> impl Iterator<Item = &Xid> {
        self.branches.prepared().map(|(xid, _)| xid)
    }

    /// Returns the prepared branches that follow `after`, in order.
    pub fn branches_after(&self, after: Option<&Xid>) -> impl Iterator<Item = &Xid> {
        self.branches.prepared_after(after)
    }

    pub fn is_prepared(&self, xid: &Xid) -> bool {
        self.branches.get(xid).is_some()
    }

    pub fn branch(&self, xid: &Xid) -> Option<&PreparedBranch> {
        self.branches.get(xid)
    }

    /// Whether the branch's committed sends wait for [`crate::Command::Release`] (P10).
    pub fn holds(&self, xid: &Xid) -> bool {
        self.branches.holds(xid)
    }

    /// Like [`Self::holds`], for the sends to this queue or one of its parts.
    pub fn holds_in(&self, xid: &Xid, queue: QueueId) -> bool {
        self.branches.holds_in(xid, queue)
    }

    /// The branches whose committed sends wait for [`crate::Command::Release`] (P10).
    pub fn holding(&self) -> impl Iterator<Item = &Xid> {
        self.branches.holders()
    }

    pub fn producer(&self, name: &ProducerName) -> Option<ProducerPlace> {
        let place = |record: &ProducerRecord| {
            let ProducerRecord { epoch, next, mark, .. } = *record;
            ProducerPlace { epoch, next, mark }
        };
        self.producers.get(name).map(place)
    }

    pub fn message(&self, store: &dyn Store, key: &MessageKey) -> Result<Option<StoredMessage>, StoreError> {
        let message = self.read_message(&Overlay::new(store), key)?;
        if let Some(message) = &message {
            self.recent.note(self.removable(key, message));
        }
        Ok(message)
    }

    pub fn status(&self, store: &dyn Store, key: &MessageKey) -> Result<Status, StoreError> {
        self.read_status(&Overlay::new(store), key)
    }

    /// Reads one part of an out-of-line body. Returns `None` past the last part.
    pub fn body_part(&self, store: &dyn Store, body: BodyId, part: u32) -> Result<Option<Bytes>, StoreError> {
        let key = Key::BodyPart(body, part);
        store.get(key.family(), &key.encode())
    }

    /// The custom dead-letter queues that may have received dead letters.
    pub fn dead_letter_queues(&self) -> impl Iterator<Item = QueueId> {
        self.dead_letter_queues.0.iter().copied()
    }

    /// Visits the messages of a queue in order, locked ones included, after `after` or from the start. Ends after
    /// `limit` messages, after `bytes_max` bytes (but not before the first message), or when the visitor breaks.
    pub fn scan(
        &self,
        store: &dyn Store,
        queue: QueueId,
        after: Option<MessageKey>,
        limit: usize,
        bytes_max: usize,
        visit: &mut dyn FnMut(MessageKey, StoredMessage) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        let Some(entry) = self.queues.get(queue) else {
            return Ok(());
        };
        let order = entry.record.order();
        let visit = &mut |key, message: StoredMessage| {
            self.recent.note(RemovableMessage::of(&key, &message, order));
            visit(key, message)
        };
        let mut scan = MessageScan { left: limit, bytes_left: bytes_max.max(1), failed: None, visit };
        for priority_level in after.map_or(0, |key| key.priority_level)..PRIORITY_LEVELS {
            let from = match after {
                Some(key) if key.priority_level == priority_level => key.sequence.saturating_add(1),
                Some(_) | None => 0,
            };
            for (start, end) in entry.occupied(priority_level, from, u64::MAX) {
                let at = |sequence| Key::Message(MessageKey { queue, priority_level, sequence }).encode();
                if scan.is_full() {
                    return Ok(());
                }
                store.scan(Family::Messages, &at(start), &at(end), &mut |key, value| scan.take(key, value))?;
                if let Some(failed) = scan.failed {
                    return Err(failed);
                }
            }
        }
        Ok(())
    }

    /// Returns at most `limit` messages that have expired, are due in `+later` or have a key and have reached their
    /// retry, earliest first. A message may be listed twice. Messages with a holder are skipped (P17, Q13).
    pub fn due(&self, store: &dyn Store, now: Timestamp, limit: usize) -> Result<Vec<MessageKey>, StoreError> {
        let mut found = Vec::new();
        self.visit_expiry(store, &mut |time, key| {
            if time <= now && found.len() < limit {
                found.push(key);
                ControlFlow::Continue(())
            } else {
                ControlFlow::Break(())
            }
        })?;
        Ok(found)
    }

    /// The time at which [`State::due`] will find the next message.
    pub fn next_expiry(&self, store: &dyn Store) -> Result<Option<Timestamp>, StoreError> {
        self.next_expiry_after(store, None)
    }

    /// Like [`State::next_expiry`], without the messages that are due at `after` already.
    pub(crate) fn next_expiry_after(
        &self,
        store: &dyn Store,
        after: Option<Timestamp>,
    ) -> Result<Option<Timestamp>, StoreError> {
        let mut next = None;
        self.visit_expiry(store, &mut |time, _| {
            next = (Some(time) > after).then_some(time);
            if next.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(next)
    }

    fn visit_expiry(
        &self,
        store: &dyn Store,
        visit: &mut dyn FnMut(Timestamp, MessageKey) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        let (start, end) = KeyKind::Time.range();
        let start = match self.first_time.0.get() {
            Some((time, key)) => Key::Time(time, key).encode(),
            None => Bytes::copy_from_slice(&start),
        };
        let (mut first, mut failed) = (None, None);
        store.scan(Family::State, &start, &end, &mut |key, _| match records::decode_key(Family::State, key) {
            Ok(Key::Time(time, key)) => {
                if self.is_in_flight(&key) {
                    return ControlFlow::Continue(());
                }
                first.get_or_insert((time, key));
                let passes_over = !is(Mutant::ExpiresHeld) && !is(Mutant::DeliversCancelled);
                let is_held = passes_over && self.branches.holder(&key).is_some();
                if is_held { ControlFlow::Continue(()) } else { visit(time, key) }
            }
            Ok(_) => unreachable!("the range holds only keys of its kind"),
            Err(error) => {
                failed = Some(error);
                ControlFlow::Break(())
            }
        })?;
        // The index has no entry to visit, so the next one will be the first.
        let none = (
            Timestamp::MAX,
            MessageKey { queue: QueueId(u32::MAX), priority_level: PRIORITY_LEVELS - 1, sequence: u64::MAX },
        );
        self.first_time.0.set(Some(first.unwrap_or(none)));
        failed.map_or(Ok(()), Err)
    }
}

/// The bounds of one scan, and its visitor.
struct MessageScan<'a> {
    left: usize,
    bytes_left: usize,
    failed: Option<StoreError>,
    visit: &'a mut dyn FnMut(MessageKey, StoredMessage) -> ControlFlow<()>,
}

impl MessageScan<'_> {
    fn is_full(&self) -> bool {
        self.left == 0 || self.bytes_left == 0
    }

    fn take(&mut self, key: &[u8], value: &[u8]) -> ControlFlow<()> {
        let decoded = records::decode_key(Family::Messages, key).and_then(|key| {
            let message = codec::decode_message(&Bytes::copy_from_slice(value));
            message.map(|message| (key.clone(), message)).map_err(|cause| records::unreadable(&key, &cause))
        });
        match decoded {
            Ok((Key::Message(key), message)) => {
                self.left -= 1;
                self.bytes_left = self.bytes_left.saturating_sub(value.len());
                if (self.visit)(key, message).is_break() {
                    self.left = 0;
                }
            }
            Ok(_) => unreachable!("the family holds only keys of its kind"),
            Err(failed) => {
                self.failed = Some(failed);
                return ControlFlow::Break(());
            }
        }
        if self.is_full() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}
