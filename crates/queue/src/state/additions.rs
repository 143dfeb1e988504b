//! Keeps the order of a key when a replay sends more than the lost commits had sent (Q91). An additional message takes
//! the end of its queue, so the messages that later commits repeat must follow it there.

use handfast_mutants::{Mutant, is};
use handfast_protocol::{QueuePart, Timestamp};
use handfast_store::{Overlay, StoreError};

use super::keys::Key;
use super::{State, records};
use crate::limits::TOMBSTONES_LEVEL;
use crate::orphans::{ListedSend, SendRecord};
use crate::{KeyHash, MessageKey, OutgoingMessage, QueueKey, QueueRecord, codec};

/// What becomes of a first message whose send a replay has repeated.
pub(super) enum Position {
    Stays,
    /// It moves from here to the end of its queue.
    Moves(MessageKey),
    /// It cannot move, because it has copies or results, is being replayed, or may be at another server. Or it would
    /// still precede an additional message that waits outside the queue (P210).
    TooEarly,
}

impl State {
    /// Subscribers and other servers may keep the order of all messages, so a topic or an outgoing queue has one record.
    fn appended_key(&self, send: &OutgoingMessage) -> Option<Key> {
        let is_passed_on = send.queue.is_outgoing() || self.queue(send.queue).is_some_and(QueueRecord::is_topic);
        let key = if is_passed_on { &[] } else { self.key_of_send(send)? };
        Some(Key::Appended(QueueKey { queue: send.queue, hash: KeyHash::of(key) }))
    }

    pub(super) fn note_appended(&self, overlay: &mut Overlay<'_>, send: &OutgoingMessage) {
        if let Some(key) = self.appended_key(send).filter(|_| !is(Mutant::AppendsBehindRepeats)) {
            records::put(overlay, &key, codec::encode_ordinal(send.id.ordinal));
        }
    }

    /// `may_wait` is [`State::may_wait`] for the commit.
    pub(super) fn position_of(
        &self,
        overlay: &Overlay<'_>,
        (first, record): &(ListedSend, SendRecord),
        send: &OutgoingMessage,
        may_wait: bool,
    ) -> Result<Position, StoreError> {
        // A consumed message has had its turn, and a scheduled one gets it by its time.
        let waits = |place: &MessageKey| !matches!(place.queue.part(), Some(QueuePart::Journal | QueuePart::Later));
        let Some(key) = self.appended_key(send) else { return Ok(Position::Stays) };
        let appended = records::get(overlay, &key, |bytes| codec::decode_ordinal(bytes))?;
        if appended.is_none_or(|ordinal| ordinal <= first.ordinal) {
            return Ok(Position::Stays);
        }
        // Its remote may be holding it (P231).
        if first.queue.is_outgoing() && self.level >= TOMBSTONES_LEVEL {
            return Ok(Position::TooEarly);
        }
        let Some(place) = record.place.filter(waits) else { return Ok(Position::Stays) };
        let message = self.read_message(overlay, &place)?.filter(|message| message.dead_letter.is_none());
        let Some(message) = message else { return Ok(Position::Stays) };
        // What its lost consumer has sent is held until it is consumed again, and could hold it up in turn.
        let is_replayed = message.more.is_some_and(|more| more.replayed.is_some());
        Ok(match self.without_effect(overlay, first, record.place)? {
            Some(_) if !may_wait && !is_replayed => Position::Moves(place),
            _ => Position::TooEarly,
        })
    }

    /// Moves a message to the end of its queue.
    pub(super) fn move_to_end(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        place: MessageKey,
    ) -> Result<MessageKey, StoreError> {
        let message = records::must_get(overlay, &Key::Message(place), codec::decode_message)?;
        self.promoted.reordered.insert(place.queue);
        self.shift_with_status(overlay, &place, message, place.queue, |message| message.arrived_at = now)
    }
}
