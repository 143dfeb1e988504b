//! Adds messages to queues and removes them. This is the only module that writes `Messages` and its indexes.

use handfast_mutants::{Mutant, is};
use handfast_protocol::{
    DELAY_COPIES_HEADER, DeadLetter, DeadLetterReason, MessageId, Order, QueuePart, Timestamp, UserId,
};
use handfast_store::{Overlay, StoreError};

use super::State;
use super::copies::release_body;
use super::empty_ranges::PRIORITY_LEVELS;
use super::keys::Key;
use super::positions::Entry;
use super::records;
use crate::codec;
use crate::command::RemovalFate;
use crate::limits::{INLINE_BODY_BYTES_MAX, ORDER_LEVEL, OUTBOX_LEVEL, READ_ALONG, SELECTORS_LEVEL};
use crate::orphans::SentBy;
use crate::{
    Body, GroupId, KeyHash, MessageKey, Moved, OldPosition, OutgoingMessage, QueueId, QueueRecord, Status,
    StoredMessage, Turn,
};

/// The data that is needed to remove a message from its queue. It has no inline body, so a long list of them stays
/// small.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RemovableMessage {
    pub key: MessageKey,
    pub id: MessageId,
    /// See [`row_alias`].
    alias: Option<MessageId>,
    size: u64,
    timed_at: Option<Timestamp>,
    /// The body, if it is stored out of line.
    apart: Option<Body>,
    /// The message's group, if it is a dead letter.
    group: Option<GroupId>,
    /// Its key, even if that does not count yet (Q71).
    pub key_hash: Option<KeyHash>,
    pub turn: Turn,
    /// Whether the message has delivery options or requests a subscription, for which it must be read when it leaves.
    pub has_options: bool,
    /// See [`StoredMessage::discards_sends`].
    pub discards_sends: bool,
    /// Whether the message has a [`ReplayMark`](crate::replay::ReplayMark).
    pub is_replayed: bool,
    /// See [`StoredMessage::held_with`].
    pub held_with: Option<SentBy>,
}

impl RemovableMessage {
    pub(super) fn of(key: &MessageKey, message: &StoredMessage, order: Order) -> RemovableMessage {
        let apart = match &message.body {
            Body::Inline(_) => None,
            apart @ Body::Apart { .. } => Some(apart.clone()),
        };
        let (id, size, timed_at) = (message.id, message.size(), time_of(key, message));
        let group = message.group_in(key.queue);
        let has_options =
            message.more.as_ref().is_some_and(|more| more.options.has_effects() || more.subscription.is_some());
        let discards_sends = message.discards_sends(key.queue);
        RemovableMessage {
            key: *key,
            id,
            alias: row_alias(message),
            size,
            timed_at,
            apart,
            group,
            key_hash: message.key_hash_in(key.queue, order),
            turn: message.turn_at(*key),
            has_options,
            discards_sends,
            is_replayed: message.more.as_ref().is_some_and(|more| more.replayed.is_some()),
            held_with: message.held_with(key.queue),
        }
    }

    /// The bytes that a move writes again.
    pub(super) fn inline_size(&self) -> u64 {
        self.size - self.apart.as_ref().map_or(0, Body::len)
    }
}

impl State {
    pub(super) fn removable(&self, key: &MessageKey, message: &StoredMessage) -> RemovableMessage {
        RemovableMessage::of(key, message, self.order_of(key.queue))
    }

    /// Enqueues a send at the next sequence of its queue and priority level, so that queue order is commit order (G4).
    /// A scheduled message goes to the `+later` part.
    pub(super) fn place_send(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        send: OutgoingMessage,
    ) -> Result<MessageKey, StoreError> {
        let (queue, message) = (send.queue, self.stored_form(overlay, now, send));
        self.queues.tally(queue).sent += 1;
        let queue = self.queue_until_due(overlay, now, queue, &message);
        self.place(overlay, queue, &message)
    }

    /// Returns the queue's `+later` part if the message has to wait there. One for a remote waits at the remote, and
    /// one that asks a topic to delay its copies waits in the subscribers.
    #[inline]
    pub(super) fn queue_until_due(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        queue: QueueId,
        message: &StoredMessage,
    ) -> QueueId {
        let delays_copies = || {
            self.level >= SELECTORS_LEVEL
                && self.topics().contains(&queue)
                && message.properties.has_header(DELAY_COPIES_HEADER)
        };
        let waits = message.deliver_at_date(self.date_offset.0).is_some_and(|at| at > now)
            && !queue.is_outgoing()
            && !delays_copies();
        if waits { self.queues.part(overlay, now, queue, QueuePart::Later) } else { queue }
    }

    /// Takes over the body of a send.
    #[inline]
    pub(super) fn stored_form(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        send: OutgoingMessage,
    ) -> StoredMessage {
        let OutgoingMessage { queue: _, id, properties, body, sent_at, moved: _, more } = send;
        let body = self.staging.settle(overlay, id, body, INLINE_BODY_BYTES_MAX);
        StoredMessage {
            id,
            properties,
            body,
            sent_at,
            arrived_at: now,
            dead_letter: None,
            dead_attempts: 0,
            dead_abandoned: 0,
            more,
        }
    }

    pub(super) fn place_sends(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        sends: Vec<OutgoingMessage>,
    ) -> Result<Vec<MessageKey>, StoreError> {
        let mut places = Vec::with_capacity(sends.len());
        for send in sends {
            self.acknowledge_send(now, &send);
            places.extend(self.place_or_drop(overlay, now, send)?);
        }
        Ok(places)
    }

    /// Moves a message that its transaction received to another queue, or dead-letters it if it was rejected.
    /// Returns `None` if it is dropped.
    pub(super) fn place_moved(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        queue: QueueId,
        (moved, sent_by): (Moved, Option<SentBy>),
    ) -> Result<Option<MessageKey>, StoreError> {
        let Moved { from, size: _, rejected, by } = moved;
        let mut message = records::must_get(overlay, &Key::Message(from), codec::decode_message)?;
        let Some(error) = rejected else {
            if self.is_gone_temporary(queue) {
                self.acknowledge_failure(overlay, now, &from, &message, DeadLetterReason::QueueDeleted, "")?;
                return self.drop_message(overlay, &from, &message).map(|()| None);
            }
            if sent_by.is_some() {
                message.more.get_or_insert_default().sent_by = sent_by;
            }
            self.set_mover(&mut message, &from, queue, by.unwrap_or(UserId::ADMINISTRATOR));
            return self.shift_as_new(overlay, now, &from, message, queue).map(Some);
        };
        let mut status = self.read_status(overlay, &from)?;
        status.attempts = status.attempts.saturating_add(1);
        status.error = error;
        self.queues.tally(from.queue).failed_attempts += 1;
        self.move_to_dead_letters(overlay, now, &from, message, DeadLetterReason::Rejected, status)
    }

    /// Removes a message from its queue, applies `change`, and enqueues it in another queue, all in one record (Q9). An
    /// out-of-line body is not copied.
    pub(super) fn shift(
        &mut self,
        overlay: &mut Overlay<'_>,
        from: &MessageKey,
        message: StoredMessage,
        to: QueueId,
        change: impl FnOnce(&mut StoredMessage),
    ) -> Result<MessageKey, StoreError> {
        self.shift_to(overlay, from, message, (to, Entry::End), change)
    }

    fn shift_to(
        &mut self,
        overlay: &mut Overlay<'_>,
        from: &MessageKey,
        mut message: StoredMessage,
        (to, entry): (QueueId, Entry),
        change: impl FnOnce(&mut StoredMessage),
    ) -> Result<MessageKey, StoreError> {
        let stays = if to == QueueId::DEAD_LETTER { Mutant::KeepsDeadLettered } else { Mutant::MovesInTwo };
        if !is(stays) {
            self.take(overlay, &self.removable(from, &message))?;
        }
        change(&mut message);
        message.change_more(|more| (more.departure, more.rank) = (None, None));
        self.place_at(overlay, (to, entry), &message)
    }

    /// Moves a message without its failures. A dead letter waits until it is due, and one that returns to its queue
    /// goes to the front (Q72). Below level 33, only a topic's copy that returns waits.
    pub(super) fn shift_as_new(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        from: &MessageKey,
        mut message: StoredMessage,
        queue: QueueId,
    ) -> Result<MessageKey, StoreError> {
        self.note_replayed(overlay, (from.queue, queue), &mut message)?;
        let returns = message.dead_letter.as_ref().is_some_and(|it| self.queues.named(&it.queue) == Some(queue));
        let waits = match self.level >= ORDER_LEVEL {
            true => message.dead_letter.is_some(),
            false => returns && self.level >= SELECTORS_LEVEL && message.topics_passed() > 0,
        };
        let due = message.deliver_at_date(self.date_offset.0).filter(|at| *at > now && waits);
        let due_date = message.more.as_ref().and_then(|more| more.due_date);
        let stored_in = if due.is_some() { self.queue_until_due(overlay, now, queue, &message) } else { queue };
        self.promoted.has_retries |= stored_in != queue;
        let (entry, arrived_at) = match returns && self.has_front(stored_in) {
            true => {
                (Entry::Front(message.more.as_ref().and_then(|more| more.left.as_deref().copied())), message.arrived_at)
            }
            false => (Entry::End, now),
        };
        self.shift_to(overlay, from, message, (stored_in, entry), |message| {
            message.reset_as_new(arrived_at);
            if due.is_some() {
                let more = message.more.get_or_insert_default();
                (more.deliver_at, more.due_date) = (due, due_date);
            }
        })
    }

    pub(super) fn place(
        &mut self,
        overlay: &mut Overlay<'_>,
        queue: QueueId,
        message: &StoredMessage,
    ) -> Result<MessageKey, StoreError> {
        self.place_at(overlay, (queue, Entry::End), message)
    }

    fn place_at(
        &mut self,
        overlay: &mut Overlay<'_>,
        (queue, entry): (QueueId, Entry),
        message: &StoredMessage,
    ) -> Result<MessageKey, StoreError> {
        let request = self.current_request(queue, message);
        let message = request.as_ref().unwrap_or(message);
        let (key, keyed) = self.assign_position(overlay, (queue, entry), message)?;
        let is_stored = |rank: &u64| *rank != key.sequence || message.key_under(self.order_of(queue)).is_none();
        let ranked = keyed.map(|(_, rank)| rank).filter(is_stored).map(|rank| {
            let mut ranked = message.clone();
            ranked.more.get_or_insert_default().rank = Some(rank);
            ranked
        });
        let message = ranked.as_ref().unwrap_or(message);
        let leaving = queue.is_outgoing().then(|| {
            self.open_return_queues(overlay, queue, message);
            self.request_placed(overlay, &key, message);
            self.leaving(&key, message)
        });
        if let Some(mark) = leaving.as_ref().and_then(|leaving| leaving.held_with(queue)) {
            self.write_tombstone(overlay, message.arrived_at, (queue, message.id), mark, None)?;
        }
        let message = leaving.as_ref().unwrap_or(message);
        records::put(overlay, &Key::Message(key), codec::encode_message(message));
        if let Some(time) = time_of(&key, message) {
            self.put_time(overlay, time, key);
        }
        if is_found_by_id(queue, message.dead_letter.is_some()) {
            self.index_place(overlay, message.id, key);
        }
        if let Some(alias) = row_alias(message).filter(|_| self.level >= OUTBOX_LEVEL) {
            self.index_place(overlay, alias, key);
        }
        if let Some(dead_letter) = &message.dead_letter {
            self.groups.add(overlay, &key, dead_letter, message.grouping(), self.level);
        }
        self.join_key(overlay, key, keyed.map(|(hash, rank)| (hash, Turn::new(rank, key))))?;
        Ok(key)
    }

    /// Returns a message as its outgoing queue stores it: with its bundle, and the queue's time to reach the queue if it
    /// has none. Acknowledgments and subscription requests have no time limit.
    fn leaving(&mut self, key: &MessageKey, message: &StoredMessage) -> StoredMessage {
        let mut leaving = message.clone();
        let more = leaving.more.get_or_insert_default();
        // A transaction can reject more messages than a bundle holds.
        let is_alone = more.letter_route.is_some() && message.dead_letter.is_some();
        more.departure = Some(self.outgoing.depart(key, is_alone));
        let default = self.queues.settings_of(key.queue).and_then(|settings| settings.ttrq);
        let limit = &mut more.options.time_to_reach_queue;
        *limit = limit.or(default.filter(|_| more.class.is_none() && more.subscription.is_none()));
        self.promoted.has_retries |= limit.is_some();
        leaving
    }

    /// Gives a message in `+later` another delivery time. It keeps its position.
    pub(super) fn reschedule(
        &mut self,
        overlay: &mut Overlay<'_>,
        key: MessageKey,
        mut message: StoredMessage,
        at: Timestamp,
    ) {
        if let Some(before) = time_of(&key, &message) {
            records::delete(overlay, &Key::Time(before, key));
        }
        message.more.get_or_insert_default().deliver_at = Some(at);
        self.recent.forget(&key);
        records::put(overlay, &Key::Message(key), codec::encode_message(&message));
        self.put_time(overlay, at, key);
    }

    pub(super) fn put_time(&self, overlay: &mut Overlay<'_>, time: Timestamp, key: MessageKey) {
        records::put(overlay, &Key::Time(time, key), codec::presence());
        if self.first_time.0.get().is_some_and(|first| (time, key) < first) {
            self.first_time.0.set(Some((time, key)));
        }
    }

    /// Removes a message from its queue. The caller must delete or transfer its out-of-line body, if any.
    pub(super) fn take(&mut self, overlay: &mut Overlay<'_>, message: &RemovableMessage) -> Result<(), StoreError> {
        let RemovableMessage { key, id, alias, size, timed_at, group, .. } = message;
        if message.is_replayed {
            self.leave_replay(overlay, key)?;
        }
        self.recent.forget(key);
        records::delete(overlay, &Key::Message(*key));
        if let Some(time) = timed_at {
            records::delete(overlay, &Key::Time(*time, *key));
        }
        if is_found_by_id(key.queue, group.is_some()) {
            self.forget_place(overlay, *id, *key)?;
        }
        if let Some(alias) = alias.filter(|_| self.level >= OUTBOX_LEVEL) {
            self.forget_place(overlay, alias, *key)?;
        }
        if let Some(group) = group {
            self.groups.take(overlay, key, *group);
        }
        self.leave_key(overlay, message)?;
        self.clear_status(overlay, key)?;
        let entry = self.queues.leave(key, *size);
        if entry.empty.is_crowded() {
            self.compact_empty_ranges(overlay, key.queue)?;
        }
        Ok(())
    }

    /// Permanently deletes a message that was received, expired or purged.
    pub(super) fn discard(&mut self, overlay: &mut Overlay<'_>, message: &RemovableMessage) -> Result<(), StoreError> {
        self.take(overlay, message)?;
        if let Some(body) = &message.apart {
            release_body(overlay, body)?;
        }
        Ok(())
    }

    /// Moves a message and its status to its dead-letter queue (G5). An out-of-line body is not copied. A message that
    /// is dead-lettered a second time keeps its original source queue, reason and error. A message of a temporary
    /// queue is dropped instead, because anybody may send there.
    pub(super) fn move_to_dead_letters(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        key: &MessageKey,
        mut message: StoredMessage,
        reason: DeadLetterReason,
        status: Status,
    ) -> Result<Option<MessageKey>, StoreError> {
        assert_ne!(key.queue, QueueId::DEAD_LETTER, "this queue is the end of the way");
        self.acknowledge_failure(overlay, now, key, &message, reason, &status.error)?;
        if key.queue.is_temporary() {
            return self.drop_message(overlay, key, &message).map(|()| None);
        }
        self.queues.tally(key.queue).move_to_dead_letters(reason);
        let entry = self.queues.get(key.queue).expect("the message was counted in it just above");
        let queue = entry.record.name.whole().into_owned();
        let to = self.route_to_source(&message).or_else(|| self.dead_letter_target(key.queue, &mut message));
        let grouping = self.grouping();
        let left = self.has_front(key.queue).then(|| OldPosition { place: *key, rank: message.turn_at(*key).rank });
        let dead_letter_key = self.shift(overlay, key, message, to.unwrap_or(QueueId::DEAD_LETTER), |message| {
            if message.dead_letter.is_none() {
                message.group_by(grouping, &status.error);
                left.into_iter().for_each(|left| message.more.get_or_insert_default().left = Some(Box::new(left)));
            }
            let dead_letter = DeadLetter { queue, reason, error: status.error, dead_at: now };
            message.dead_letter.get_or_insert(dead_letter).dead_at = now;
            message.dead_attempts = message.dead_attempts.saturating_add(status.attempts);
            message.dead_abandoned = message.dead_abandoned.saturating_add(status.abandoned);
        })?;
        if is(Mutant::StallsKey) {
            let promoted = std::mem::take(&mut self.promoted.first);
            promoted.iter().for_each(|first| records::delete(overlay, &Key::First(*first)));
        }
        if to.is_none() && is(Mutant::DropsWithoutTarget) {
            let dead_letter = records::must_get(overlay, &Key::Message(dead_letter_key), codec::decode_message)?;
            self.discard(overlay, &self.removable(&dead_letter_key, &dead_letter))?;
        }
        Ok(Some(dead_letter_key))
    }

    /// The dead-letter queue for a message in `queue`, or `None` if the configured one is gone or does not take it. In
    /// that case, and when a message is dead-lettered a second time, the default dead-letter queue is used (Q10).
    /// The message enters the configured one for the user who has chosen it (S30).
    pub(super) fn dead_letter_target(&mut self, queue: QueueId, message: &mut StoredMessage) -> Option<QueueId> {
        let settings = self.queues.settings_of(queue).expect("a message dies in a queue that is there");
        if settings.dead_letter.is_none() || message.dead_letter.is_some() {
            return Some(QueueId::DEAD_LETTER);
        }
        let named = settings.dead_letter_queue().and_then(|name| self.queues.named(&name));
        // Otherwise a user could put any message into a queue that requires signatures, by rejecting it (S22).
        let takes = |record: &QueueRecord| !record.is_topic() && record.admit_stored(message).is_ok();
        let named = named.filter(|named| *named != queue.whole() && self.queue(*named).is_some_and(takes))?;
        self.set_actor(message, named, self.dead_letter_actor(queue)?);
        self.dead_letter_queues.0.insert(named);
        Some(named)
    }

    /// Removes an unlocked message for a purge, a delete or a move.
    pub(super) fn remove_swept(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        key: &MessageKey,
        message: StoredMessage,
        fate: RemovalFate,
    ) -> Result<(), StoreError> {
        match fate {
            RemovalFate::Discard => {
                let is_deleted = self.queues.open_for_use(key.queue).is_none();
                let reason = if is_deleted { DeadLetterReason::QueueDeleted } else { DeadLetterReason::Purged };
                self.acknowledge_failure(overlay, now, key, &message, reason, "")?;
                let message = self.removable(key, &message);
                if message.is_replayed {
                    self.end_replayed(overlay, key, None)?;
                }
                self.discard(overlay, &message)
            }
            RemovalFate::DeadLetter(reason) => {
                let status = self.read_status(overlay, key)?;
                self.move_to_dead_letters(overlay, now, key, message, reason, status).map(drop)
            }
            RemovalFate::ReturnGroup { .. } | RemovalFate::DiscardGroup(_) => {
                unreachable!("the fate of one letter is told by its group before")
            }
            RemovalFate::MoveTo(queue) | RemovalFate::ReplayTo(queue) => {
                // A message that was never received keeps its time-to-be-received. Dead letters and journaled messages
                // are reset.
                if message.dead_letter.is_some() || key.queue.part() == Some(QueuePart::Journal) {
                    return self.shift_as_new(overlay, now, key, message, queue).map(drop);
                }
                self.shift(overlay, key, message, queue, |message| message.arrive(now)).map(drop)
            }
        }
    }

    /// Completes a purge that found the message locked, now that the lock is released (P17). Returns whether the
    /// message was removed.
    pub(super) fn end_purge(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        key: &MessageKey,
    ) -> Result<bool, StoreError> {
        let Some(to_dead_letter) = self.read_status(overlay, key)?.purge else {
            return Ok(false);
        };
        let message = records::must_get(overlay, &Key::Message(*key), codec::decode_message)?;
        let fate =
            if to_dead_letter { RemovalFate::DeadLetter(DeadLetterReason::Purged) } else { RemovalFate::Discard };
        self.remove_swept(overlay, now, key, message, fate)?;
        Ok(true)
    }

    /// Returns the data that the commit of a receive needs, from the cache if possible. A cache miss, as during log
    /// replay at startup, also reads the following messages, because they are received next.
    pub(super) fn read_removable(
        &self,
        overlay: &Overlay<'_>,
        key: &MessageKey,
    ) -> Result<Option<RemovableMessage>, StoreError> {
        if let Some(occupied) = self.recent.get(key) {
            return Ok(Some(occupied));
        }
        let order = self.order_of(key.queue);
        let end = MessageKey { sequence: key.sequence.saturating_add(READ_ALONG as u64), ..*key };
        for (found, value) in records::range(overlay, &Key::Message(*key), &Key::Message(end), READ_ALONG)? {
            let message = codec::decode_message(&value).map_err(|cause| records::unreadable(&found, &cause))?;
            if let Key::Message(found) = found {
                self.recent.note(RemovableMessage::of(&found, &message, order));
            }
        }
        Ok(self.recent.get(key))
    }

    /// Like [`State::message`], but returns only the id, from the cache if possible.
    pub fn message_id(&self, overlay: &Overlay<'_>, key: &MessageKey) -> Result<Option<MessageId>, StoreError> {
        Ok(self.read_removable(overlay, key)?.map(|message| message.id))
    }

    pub(super) fn read_message(
        &self,
        overlay: &Overlay<'_>,
        key: &MessageKey,
    ) -> Result<Option<StoredMessage>, StoreError> {
        records::get(overlay, &Key::Message(*key), codec::decode_message)
    }

    pub(super) fn has_statuses(&self, queue: QueueId) -> bool {
        self.queues.get(queue).is_some_and(|entry| entry.statuses > 0)
    }

    /// Returns the message's status, or the default if it has none. The lookup is skipped for queues without status
    /// records, which is most of them.
    pub(super) fn read_status(&self, overlay: &Overlay<'_>, key: &MessageKey) -> Result<Status, StoreError> {
        if !self.has_statuses(key.queue) {
            return Ok(Status::default());
        }
        let status = records::get(overlay, &Key::Status(*key), |bytes| codec::decode_status(bytes))?;
        Ok(status.unwrap_or_default())
    }

    /// The message must be in its queue.
    pub(super) fn write_status(
        &mut self,
        overlay: &mut Overlay<'_>,
        key: &MessageKey,
        status: &Status,
    ) -> Result<(), StoreError> {
        self.reschedule_key(overlay, *key, status)?;
        // A delay that has counted nothing leaves no trace when it ends (P131).
        if *status == Status::default() {
            return self.clear_status(overlay, key);
        }
        let encoded = Key::Status(*key);
        if overlay.get(encoded.family(), &encoded.encode())?.is_none() {
            self.queues.change(key.queue).statuses += 1;
        }
        records::put(overlay, &encoded, codec::encode_status(status));
        Ok(())
    }

    fn clear_status(&mut self, overlay: &mut Overlay<'_>, key: &MessageKey) -> Result<(), StoreError> {
        let entry = self.queues.change(key.queue);
        let status = Key::Status(*key);
        if entry.statuses > 0 && overlay.get(status.family(), &status.encode())?.is_some() {
            entry.statuses -= 1;
            records::delete(overlay, &status);
        }
        Ok(())
    }

    /// Reduces the number of empty ranges: advances each head to the first remaining message, then drops the shortest
    /// ranges if there are still too many.
    fn compact_empty_ranges(&mut self, overlay: &Overlay<'_>, queue: QueueId) -> Result<(), StoreError> {
        for priority_level in 0..PRIORITY_LEVELS {
            let entry = self.queues.get(queue).expect("the caller has changed it");
            let first = first_stored(overlay, queue, priority_level, &entry.occupied(priority_level, 0, u64::MAX))?;
            let entry = self.queues.change(queue);
            let first = first.unwrap_or(entry.record.next_sequence[usize::from(priority_level)]);
            entry.empty.raise(&mut entry.record.head, priority_level, first);
        }
        let entry = self.queues.change(queue);
        if entry.empty.is_crowded() {
            entry.empty.thin();
        }
        Ok(())
    }
}

pub(super) fn first_stored(
    overlay: &Overlay<'_>,
    queue: QueueId,
    priority_level: u8,
    ranges: &[(u64, u64)],
) -> Result<Option<u64>, StoreError> {
    for (from, end) in ranges {
        let at = |sequence| Key::Message(MessageKey { queue, priority_level, sequence });
        if let Some((Key::Message(key), _)) = records::range(overlay, &at(*from), &at(*end), 1)?.into_iter().next() {
            return Ok(Some(key.sequence));
        }
    }
    Ok(None)
}

/// Whether such messages are indexed by id.
pub(super) fn is_found_by_id(queue: QueueId, is_dead: bool) -> bool {
    is_dead || queue.part() == Some(QueuePart::Later)
}

/// The second id under which the index has a dead letter that was a row of an outbox.
pub(super) fn row_alias(message: &StoredMessage) -> Option<MessageId> {
    message.dead_letter.as_ref().and_then(|_| message.properties.row_alias())
}

/// Returns the message's time in the time index: when it expires, or when it is due in `+later`.
pub(super) fn time_of(key: &MessageKey, message: &StoredMessage) -> Option<Timestamp> {
    match key.queue.part() {
        Some(QueuePart::Later) => message.due_at(),
        Some(QueuePart::Journal) => None,
        None if key.queue.is_outgoing() => message.expires_at().into_iter().chain(message.reach_deadline()).min(),
        None => message.expires_at(),
    }
}

/// Returns when the message expires. Dead letters and messages in a queue's parts never expire.
pub(crate) fn expiry_of(key: &MessageKey, message: &StoredMessage) -> Option<Timestamp> {
    time_of(key, message).filter(|_| key.queue.part().is_none())
}
