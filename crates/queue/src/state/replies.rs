//! Places the messages that their queue cannot take, and whose transaction commits all the same (Q26): a message for a
//! temporary queue is dropped, and a reply to another queue is dead-lettered. So is a rejected send (P120).

use handfast_mutants::{Mutant, is};
use handfast_protocol::{DeadLetter, DeadLetterReason, Timestamp};
use handfast_store::{Overlay, StoreError};

use super::State;
use crate::limits::INLINE_BODY_BYTES_MAX;
use crate::{MessageKey, OutgoingMessage, QueueId, StoredMessage};

impl State {
    /// Like [`State::place_send`], for any send. Returns `None` if the message is dropped.
    pub(super) fn place_or_drop(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        send: OutgoingMessage,
    ) -> Result<Option<MessageKey>, StoreError> {
        let is_rejected = send.more.as_ref().is_some_and(|more| more.options.rejected.is_some());
        let drops = if is_rejected { Mutant::DropsRejectedSends } else { Mutant::DropsUndeliverableReplies };
        if send.queue == QueueId::DEAD_LETTER && !is(drops) {
            return self.place_undeliverable(overlay, now, send).map(Some);
        }
        if send.queue != QueueId::DEAD_LETTER && !self.is_gone_temporary(send.queue) {
            return self.place_send(overlay, now, send).map(Some);
        }
        self.staging.discard(overlay, &send.body);
        self.queues.count_dropped();
        Ok(None)
    }

    pub(super) fn drop_message(
        &mut self,
        overlay: &mut Overlay<'_>,
        key: &MessageKey,
        message: &StoredMessage,
    ) -> Result<(), StoreError> {
        self.queues.count_dropped();
        self.discard(overlay, &self.removable(key, message))
    }

    fn place_undeliverable(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        send: OutgoingMessage,
    ) -> Result<MessageKey, StoreError> {
        let OutgoingMessage { id, properties, body, sent_at, more, .. } = send;
        let mut more = more.map(|more| *more).unwrap_or_default();
        let (queue, reason) = more.addressee.take().zip(more.undeliverable.take()).expect("the send was validated");
        let origin = more.options.rejected.as_ref().and_then(|_| self.queues.named(&queue));
        let error = more.options.rejected.take().unwrap_or_else(|| error_of(reason).to_owned());
        let mut message = StoredMessage {
            id,
            properties,
            body: self.staging.settle(overlay, id, body, INLINE_BODY_BYTES_MAX),
            sent_at,
            arrived_at: now,
            dead_letter: None,
            dead_attempts: 0,
            dead_abandoned: 0,
            more: more.boxed(),
        };
        // The queue's own dead-letter queue gets no message that lacks the protection which the queue requires.
        let admitted = origin.filter(|_| reason == DeadLetterReason::Rejected);
        let to = admitted.and_then(|origin| self.dead_letter_target(origin, &mut message));
        origin.into_iter().for_each(|origin| self.reserve_position(origin, &mut message));
        message.group_by(self.grouping(), &error);
        message.dead_letter = Some(DeadLetter { queue, reason, error, dead_at: now });
        self.queues.tally(origin.unwrap_or(QueueId::DEAD_LETTER)).move_to_dead_letters(reason);
        self.place(overlay, to.unwrap_or(QueueId::DEAD_LETTER), &message)
    }
}

/// These texts are stored, so all members of a cluster must have the same ones (P31).
fn error_of(reason: DeadLetterReason) -> &'static str {
    match reason {
        DeadLetterReason::AccessDenied => {
            "this is a reply, and the sender of its request lacked WriteMessage on the response queue"
        }
        DeadLetterReason::BodyTooLarge => "this is a reply, and it exceeds the max-body of the response queue",
        DeadLetterReason::BadSignature => {
            "this is a reply, and it lacks the valid signature that the response queue requires"
        }
        DeadLetterReason::BadEncryption => "this is a reply, and the response queue takes only encrypted messages",
        _ => "this is a reply, and the response queue did not exist or was closed to sends",
    }
}
