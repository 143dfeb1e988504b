//! Applies a remote's responses to deliveries: each message leaves its outgoing queue as delivered or as refused.

use handfast_protocol::{AcknowledgmentClass, DeadLetterReason, DeliveryPlace, Timestamp};
use handfast_store::{Overlay, StoreError};

use super::keys::Key;
use super::{State, records};
use crate::limits::{KEPT_ACKNOWLEDGMENTS_LEVEL, SWEEP_CHUNK};
use crate::remote::{BundleRefused, Refusal};
use crate::tombstone::NOTICE_MARK;
use crate::{Done, MessageKey, QueueId, QueueRecord, Refused, Status, StoredMessage, codec};

impl State {
    /// Removes the messages that the remote has confirmed or refused. Returns those that it refused.
    pub(super) fn apply_confirm(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        (queue, priority_level): (QueueId, u8),
        through: DeliveryPlace,
        refused: &[BundleRefused],
    ) -> Result<Result<Done, Refused>, StoreError> {
        if let Err(refused) = self.advance_watermarks(overlay, (queue, priority_level), through) {
            return Ok(Err(refused));
        }
        let mut failed = Vec::new();
        let waiting = |state: &State| state.queue(queue).map_or(0, |record| record.messages);
        let before = waiting(self);
        let ranges = self.queues.get(queue).map(|entry| entry.occupied(priority_level, 0, through.sequence));
        let at = |sequence| MessageKey { queue, priority_level, sequence };
        for (from, end) in ranges.unwrap_or_default() {
            if refused.is_empty() && !self.queue(queue).is_some_and(QueueRecord::has_journal) {
                (from..end).try_for_each(|sequence| self.take_reached(overlay, now, at(sequence)))?;
            } else {
                self.remove_answered(overlay, now, (at(from), at(end - 1)), refused, &mut failed)?;
            }
        }
        let delivered = (before - waiting(self)).saturating_sub(failed.len() as u64);
        if delivered > 0 {
            self.queues.tally(queue).delivered += delivered;
        }
        Ok(Ok(Done::Removed(failed)))
    }

    /// A message without options is not read again: it is cached, because it was read for forwarding.
    fn take_reached(&mut self, overlay: &mut Overlay<'_>, now: Timestamp, key: MessageKey) -> Result<(), StoreError> {
        match self.read_removable(overlay, &key)? {
            None => Ok(()),
            Some(message) if !message.has_options && message.held_with != Some(NOTICE_MARK) => {
                self.discard(overlay, &message)
            }
            Some(_) => {
                let message = records::must_get(overlay, &Key::Message(key), codec::decode_message)?;
                self.end_delivered(overlay, now, &key, message)
            }
        }
    }

    fn remove_answered(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        (mut from, through): (MessageKey, MessageKey),
        refused: &[BundleRefused],
        failed: &mut Vec<MessageKey>,
    ) -> Result<(), StoreError> {
        while from <= through {
            let found = self.occupied(overlay, from.queue, from, through, SWEEP_CHUNK)?;
            let Some((last, _)) = found.last() else { break };
            from.sequence = last.sequence + 1;
            for (key, message) in found {
                let bundle = message.departure().map(|departure| departure.bundle);
                match refused.iter().find(|found| Some(found.bundle) == bundle) {
                    None => self.end_delivered(overlay, now, &key, message)?,
                    Some(BundleRefused { refusal, .. }) => {
                        self.end_refused(overlay, now, &key, message, refusal)?;
                        failed.push(key);
                    }
                }
            }
        }
        Ok(())
    }

    fn end_delivered(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        key: &MessageKey,
        message: StoredMessage,
    ) -> Result<(), StoreError> {
        self.request_accepted(overlay, key, &message);
        self.notice_accepted(overlay, &message);
        self.acknowledge(overlay, now, key, &message, AcknowledgmentClass::ReachQueue, "")?;
        let is_asked_for = message.more.as_ref().is_some_and(|more| more.options.journal);
        if !is_asked_for && !self.queue(key.queue).is_some_and(QueueRecord::has_journal) {
            return self.discard(overlay, &self.removable(key, &message));
        }
        let place = self.journal(overlay, now, String::new(), key, message)?;
        self.promoted.placed.push(place);
        Ok(())
    }

    fn end_refused(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        key: &MessageKey,
        message: StoredMessage,
        Refusal { reason, text }: &Refusal,
    ) -> Result<(), StoreError> {
        // A refused acknowledgment is a dead letter only if its queue is gone (P45).
        let is_kept = *reason == DeadLetterReason::BadDestinationQueue && self.level >= KEPT_ACKNOWLEDGMENTS_LEVEL;
        if message.class().is_some() && !is_kept {
            self.queues.count_dropped();
            return self.discard(overlay, &self.removable(key, &message));
        }
        let status = Status { error: text.clone(), ..Status::default() };
        if *reason == DeadLetterReason::ReachQueueTimeout {
            return self.end_expired(overlay, now, (key, message), *reason, status);
        }
        self.move_to_dead_letters(overlay, now, key, message, *reason, status).map(drop)
    }
}
