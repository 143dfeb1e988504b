//! Follows a loss through the branches that have no database, and have received messages with different marks (Q93). Such
//! a batch has a sender id of its own, which the tombstones of those messages name.

use std::collections::{BTreeMap, BTreeSet};

use handfast_protocol::ResourceName;
use handfast_store::{Overlay, StoreError};

use super::keys::Key;
use super::messages::RemovableMessage;
use super::{State, records, tombstones};
use crate::codec;
use crate::limits::BATCH_SENDERS_LEVEL;
use crate::orphans::{LostSender, SenderId, Sent, SentBy};

/// The marks of those messages of a batch whose senders have been lost.
pub(super) fn lost_inputs(overlay: &Overlay<'_>, batch: SenderId) -> Result<Vec<SentBy>, StoreError> {
    let key = Key::LostInputs(batch.sequence);
    Ok(records::get(overlay, &key, |bytes| codec::decode_lost_inputs(bytes))?.unwrap_or_default())
}

impl State {
    /// The mark for the sends of a branch without other resources, and the number of its batch if it is one.
    pub(super) fn inherit_mark(
        &mut self,
        overlay: &mut Overlay<'_>,
        received: &[RemovableMessage],
    ) -> Result<(Option<SentBy>, Option<u64>), StoreError> {
        let marks = || received.iter().filter_map(|message| message.held_with);
        let last = marks().max_by_key(|mark| mark.sender);
        if received.iter().all(|message| message.held_with == last) {
            return Ok((last, None));
        }
        if self.level < BATCH_SENDERS_LEVEL {
            return Ok((last.map(|mark| SentBy { sent: Sent::Batch, ..mark }), None));
        }
        // Each batch leaves a tombstone, so their numbers differ.
        let (batch, mut repeated) = (SenderId::of_batch(self.tombstones.next), Vec::new());
        // The commit that has repeated a lost send can be lost too (Q80), and no tombstone has that one's id.
        for mark in marks() {
            repeated.extend(self.lost_senders.get(overlay, mark.sender)?.map(|_| mark));
        }
        if !repeated.is_empty() {
            self.add_lost_inputs(overlay, batch, repeated)?;
        }
        Ok((Some(SentBy { sender: batch, sent: Sent::Batch }), Some(batch.sequence)))
    }

    /// Records the batches that have received a message of these senders, or a result of such a batch.
    pub(super) fn follow_batches(
        &mut self,
        overlay: &mut Overlay<'_>,
        mut senders: Vec<SenderId>,
    ) -> Result<(), StoreError> {
        let mut found = BTreeMap::<SenderId, Vec<SentBy>>::new();
        while let Some(sender) = senders.pop().filter(|_| self.level >= BATCH_SENDERS_LEVEL) {
            for (id, tombstone) in tombstones::of_senders(overlay, &(sender..=sender), None, usize::MAX)? {
                let Some(batch) = tombstone.batch.map(SenderId::of_batch) else { continue };
                senders.extend((!found.contains_key(&batch)).then_some(batch));
                found.entry(batch).or_default().push(tombstone.mark(id));
            }
        }
        found.into_iter().try_for_each(|(batch, marks)| self.add_lost_inputs(overlay, batch, marks))
    }

    fn add_lost_inputs(
        &mut self,
        overlay: &mut Overlay<'_>,
        batch: SenderId,
        marks: Vec<SentBy>,
    ) -> Result<(), StoreError> {
        let inputs = BTreeSet::from_iter(lost_inputs(overlay, batch)?.into_iter().chain(marks));
        records::put(overlay, &Key::LostInputs(batch.sequence), codec::encode_lost_inputs(inputs));
        self.lost_senders.include(batch);
        self.lost_senders.save(overlay);
        Ok(())
    }

    /// A lost commit on which the results of a batch depend. With a `resource`, it is one that this has lost, and if
    /// possible one that no replay repeats, so that its report lists those results at once.
    pub(super) fn lost_input(
        &self,
        overlay: &Overlay<'_>,
        batch: SenderId,
        resource: Option<&ResourceName>,
    ) -> Result<Option<LostSender>, StoreError> {
        // A program that sends its state to itself makes a long chain of batches, so this is no recursion.
        let (mut batches, mut seen, mut found) = (vec![batch], BTreeSet::new(), None);
        while let Some(batch) = batches.pop() {
            for mark in lost_inputs(overlay, batch)? {
                if mark.sender.is_batch() {
                    batches.extend(seen.insert(mark.sender).then_some(mark.sender));
                } else if let Some(lost) = self.lost_sender(overlay, Some(mark), resource)? {
                    if resource.is_none() || lost.commit.received.is_empty() {
                        return Ok(Some(lost));
                    }
                    found = Some(lost);
                }
            }
            if found.is_some() {
                break;
            }
        }
        Ok(found)
    }
}
