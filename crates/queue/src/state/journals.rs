//! Queue journals: `orders+journal` retains the messages that were received from `orders`.

use handfast_mutants::{Mutant, is};
use handfast_protocol::{QueuePart, Timestamp, Xid};
use handfast_store::{Overlay, StoreError};

use super::keys::Key;
use super::messages::RemovableMessage;
use super::{State, records};
use crate::{Grouping, MessageKey, More, QueueId, codec};

impl State {
    /// Removes a message whose receive has committed, or moves it to the queue's journal. Returns its key in the
    /// journal.
    pub(super) fn consume(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        xid: &Xid,
        message: &RemovableMessage,
    ) -> Result<Option<MessageKey>, StoreError> {
        if self.queues.received_from(message.key.queue) {
            return self.journal(overlay, now, xid, &message.key).map(Some);
        }
        self.discard(overlay, message).map(|()| None)
    }

    /// Moves the message to the journal, so it exists in exactly one queue (Q9). It cannot expire or be dead-lettered
    /// there.
    fn journal(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        xid: &Xid,
        key: &MessageKey,
    ) -> Result<MessageKey, StoreError> {
        let message = records::must_get(overlay, &Key::Message(*key), codec::decode_message)?;
        let journal = self.queues.part(overlay, now, key.queue, QueuePart::Journal);
        self.shift(overlay, key, message, journal, |message| {
            message.dead_letter = None;
            let before = message.more.take().map(|more| *more).unwrap_or_default();
            let more = More {
                received_at: Some(now),
                transaction: Some(xid.to_string()),
                grouping: Grouping::Numbers,
                ..before
            };
            message.more = more.boxed();
        })
    }

    /// A mutant that copies messages to the journal when their transaction is prepared, while they are still in their
    /// queue.
    pub(super) fn journal_early(
        &mut self,
        overlay: &mut Overlay<'_>,
        now: Timestamp,
        xid: &Xid,
        received: &[RemovableMessage],
    ) -> Result<(), StoreError> {
        if !is(Mutant::JournalsAtReceive) {
            return Ok(());
        }
        for RemovableMessage { key, .. } in received {
            if !self.queues.get(key.queue).is_some_and(|entry| entry.record.has_journal()) {
                continue;
            }
            let mut message = records::must_get(overlay, &Key::Message(*key), codec::decode_message)?;
            let journal = self.queues.part(overlay, now, key.queue, QueuePart::Journal);
            message.more =
                More { received_at: Some(now), transaction: Some(xid.to_string()), ..More::default() }.boxed();
            self.place(overlay, journal, &message)?;
        }
        Ok(())
    }

    /// The journals that were ever used.
    pub fn journals(&self) -> impl Iterator<Item = QueueId> {
        let ids = self.queues.all().map(|entry| entry.record.id);
        ids.filter(|id| id.part() == Some(QueuePart::Journal))
    }
}
