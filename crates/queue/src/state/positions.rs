//! Assigns a message its position and its rank: at the end of its queue, or at the front for a dead letter that
//! returns (Q72).

use handfast_mutants::{Mutant, is};
use handfast_protocol::{Order, Priority};
use handfast_store::{Overlay, StoreError};

use super::State;
use crate::limits::ORDER_LEVEL;
use crate::{KeyHash, MessageKey, OldPosition, QueueId, StoredMessage};

/// Where a message enters its queue.
#[derive(Debug, Clone, Copy)]
pub(super) enum Entry {
    End,
    /// A dead letter from below level 33 has no position of its own.
    Front(Option<OldPosition>),
}

/// The position of a new message, with its key and its rank if it has a key.
pub(super) type Position = (MessageKey, Option<(KeyHash, u64)>);

impl State {
    /// Whether dead letters return to the front. A message that is forwarded or distributed needs a new position (P33).
    pub(super) fn has_front(&self, queue: QueueId) -> bool {
        self.level >= ORDER_LEVEL && queue.part().is_none() && !queue.is_outgoing() && !self.topics().contains(&queue)
    }

    /// Leaves room in a new queue for the dead letters of an earlier one with its name.
    pub(super) fn reserve_positions(&mut self, queue: QueueId) {
        let Some(name) = self.queue(queue).map(|record| &record.name).filter(|_| self.has_front(queue)) else { return };
        let letters: u64 = self.groups().0.filter(|(_, it)| it.queue == *name).map(|(_, it)| it.letters).sum();
        if letters > 0 {
            let record = &mut self.queues.change(queue).record;
            (record.head, record.next_sequence) = ([letters; 8], [letters; 8]);
        }
    }

    /// Gives a message that becomes a dead letter on arrival the position that it would have had in the queue.
    pub(super) fn reserve_position(&mut self, queue: QueueId, letter: &mut StoredMessage) {
        if self.has_front(queue) {
            let is_strict = self.order_of(queue) == Order::Strict;
            let priority = if is_strict { Priority::default() } else { letter.properties.priority };
            let entry = self.queues.arrive(queue, 0);
            let (rank, place) = (entry.next_rank(), entry.append(MessageKey::priority_level_of(priority)));
            self.queues.leave(&place, 0);
            letter.more.get_or_insert_default().left = Some(Box::new(OldPosition { place, rank }));
        }
    }

    /// Counts the message in its queue, and assigns its position.
    pub(super) fn assign_position(
        &mut self,
        overlay: &Overlay<'_>,
        (queue, entry): (QueueId, Entry),
        message: &StoredMessage,
    ) -> Result<Position, StoreError> {
        let order = self.order_of(queue);
        let key = message
            .key_under(order)
            .or_else(|| message.order_key().filter(|_| order == Order::Correlation && self.level >= ORDER_LEVEL));
        let hash = key.filter(|_| self.counts_keys(queue)).map(KeyHash::of);
        // Dead letters and the messages of a queue's parts stay in arrival order. Each keeps its priority property.
        let has_priorities = order == Order::Queue || order != Order::Strict && self.level >= ORDER_LEVEL;
        let is_plain = message.dead_letter.is_none() && queue.part().is_none() && has_priorities;
        let priority = if is_plain { message.properties.priority } else { Priority::default() };
        let priority_level = self.level_for(overlay, queue, priority, hash)?;
        if let Entry::Front(left) = entry
            && !is(Mutant::ReturnsLetterLast)
        {
            let (place, rank) = self.assign_front(overlay, (queue, priority_level), left, message.size())?;
            self.promoted.reordered.insert(queue);
            if hash.is_some() {
                self.queues.change(queue).list_new_messages(priority_level);
            }
            return Ok((place, hash.map(|hash| (hash, rank))));
        }
        let lists = hash.is_some() && self.has_front(queue);
        let entry = self.queues.arrive(queue, message.size());
        let Some(hash) = hash else { return Ok((entry.append(priority_level), None)) };
        if lists {
            entry.list_new_messages(priority_level);
        }
        let (rank, place) = (entry.next_rank(), entry.append(priority_level));
        let has_ranks = self.level >= ORDER_LEVEL && !is(Mutant::RanksByPriority);
        Ok((place, Some((hash, if has_ranks { rank } else { place.sequence }))))
    }

    /// Takes the letter's old position, or else the next free one from the start of the queue, and the first rank.
    fn assign_front(
        &mut self,
        overlay: &Overlay<'_>,
        (queue, priority_level): (QueueId, u8),
        left: Option<OldPosition>,
        size: u64,
    ) -> Result<(MessageKey, u64), StoreError> {
        let left = left.filter(|left| left.place.queue == queue);
        let old = left.map(|left| left.place).filter(|place| place.priority_level == priority_level);
        let is_taken = old.map_or(Ok(false), |old| self.read_message(overlay, &old).map(|it| it.is_some()))?;
        let (entry, at) = (self.queues.arrive(queue, size), usize::from(priority_level));
        let place = old.filter(|_| !is_taken).unwrap_or_else(|| {
            let from = entry.marks.as_ref().map_or(0, |marks| marks.next_front[at]);
            let occupied = entry.occupied(priority_level, from, u64::MAX).first().copied();
            let sequence = occupied.filter(|(start, _)| *start == from).map_or(from, |(_, end)| end);
            entry.marks.get_or_insert_default().next_front[at] = sequence + 1;
            MessageKey { queue, priority_level, sequence }
        });
        if place.sequence == entry.record.next_sequence[at] {
            entry.append(priority_level);
        } else {
            entry.empty.restore(&mut entry.record.head, priority_level, place.sequence);
        }
        if entry.empty.is_crowded() {
            entry.empty.thin();
        }
        Ok((place, left.map_or(0, |left| left.rank)))
    }
}
