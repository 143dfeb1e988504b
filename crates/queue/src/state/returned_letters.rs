//! Dead letters that return to their source: the destination puts them into an outgoing queue, and the source stores
//! them as letters of the outgoing queue from which they had left.

use handfast_protocol::{DeadLetter, Timestamp};
use handfast_store::{Overlay, StoreError};

use super::State;
use crate::limits::INLINE_BODY_BYTES_MAX;
use crate::remote::ReturnedLetter;
use crate::{MessageKey, OutgoingMessage, QueueId, StoredMessage};

impl State {
    /// The outgoing queue for a message that is being dead-lettered. `None` if its letter stays here: the sender did
    /// not ask otherwise, the remote was removed (P89), or the source has refused the letter.
    pub(super) fn route_to_source(&mut self, message: &StoredMessage) -> Option<QueueId> {
        let route = message.more.as_ref()?.letter_route.as_ref().filter(|_| message.dead_letter.is_none())?;
        self.queues.open_for_use(route.outgoing)?;
        self.dead_letter_queues.0.insert(route.outgoing);
        Some(route.outgoing)
    }

    pub(super) fn place_returned(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        arriving: OutgoingMessage,
        letter: ReturnedLetter,
    ) -> Result<MessageKey, StoreError> {
        let OutgoingMessage { queue: _, id, properties, body, sent_at, moved: _, more } = arriving;
        let ReturnedLetter { queue, reason, error, attempts, abandoned } = letter;
        let mut message = StoredMessage {
            id,
            properties,
            body: self.staging.settle(overlay, id, body, INLINE_BODY_BYTES_MAX),
            sent_at,
            arrived_at: now,
            dead_letter: None,
            dead_attempts: attempts,
            dead_abandoned: abandoned,
            more: more.and_then(|more| more.boxed()),
        };
        let to = self.queues.named(&queue).and_then(|outgoing| self.dead_letter_target(outgoing, &mut message));
        message.group_by(self.grouping(), &error);
        message.dead_letter = Some(DeadLetter { queue, reason, error, dead_at: now });
        self.place(overlay, to.unwrap_or(QueueId::DEAD_LETTER), &message)
    }
}
