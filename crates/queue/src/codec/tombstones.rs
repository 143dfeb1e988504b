//! Serialization of tombstones, of sent rows, and of the slots of their rings. They exist from feature level 35.

use bytes::Bytes;
use handfast_protocol::{MessageId, Timestamp};
use uuid::Uuid;

use super::orphans::{SenderForm, SentForm, sender_form, sender_of, sent_by_form, sent_by_of, sent_form, sent_of};
use super::{Unreadable, append_as, read, read_form, version_of, write};
use crate::QueueId;
use crate::orphans::{Decision, SentBy};
use crate::tombstone::{Notice, Tombstone, TombstoneId};

/// The version of a tombstone that names a batch, from feature level 36.
const BATCH_VERSION: u8 = 2;

/// A position in a ring.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Slot {
    /// Counts all records that the ring has had.
    pub number: u64,
    pub at: Timestamp,
    /// The encoded key of the record.
    pub key: Bytes,
}

pub(super) type TombstoneIdForm = (SenderForm, [u8; 16], u64);

pub(super) fn tombstone_id_form(TombstoneId { sender, message }: &TombstoneId) -> TombstoneIdForm {
    (sender_form(*sender), message.manager.into_bytes(), message.ordinal)
}

pub(super) fn tombstone_id_of((sender, manager, ordinal): TombstoneIdForm) -> TombstoneId {
    TombstoneId { sender: sender_of(sender), message: MessageId { manager: Uuid::from_bytes(manager), ordinal } }
}

pub(crate) fn encode_slot(Slot { number, at, key }: &Slot) -> Bytes {
    write(&(number, at.0, &key[..]), 24 + key.len())
}

pub(crate) fn decode_slot(bytes: &Bytes) -> Result<Slot, Unreadable> {
    let (number, at, key): (u64, u64, &[u8]) = read(bytes)?;
    Ok(Slot { number, at: Timestamp(at), key: bytes.slice_ref(key) })
}

pub(crate) fn encode_tombstone(Tombstone { at, queue, sent, decision, notice, batch }: &Tombstone) -> Bytes {
    let form = (at.0, queue.0, sent_form(*sent), decision.map(|it| it == Decision::Discard), *notice as u8);
    let Some(batch) = batch else { return write(&form, 40) };
    let mut bytes = Vec::with_capacity(48);
    append_as(BATCH_VERSION, &(form, batch), &mut bytes);
    bytes.into()
}

pub(crate) fn decode_tombstone(bytes: &[u8]) -> Result<Tombstone, Unreadable> {
    let ((at, queue, sent, discards, notice), batch): ((u64, u32, SentForm, Option<bool>, u8), _) =
        match version_of(bytes)? {
            (BATCH_VERSION, rest) => read_form(rest).map(|(form, batch)| (form, Some(batch)))?,
            _ => (read(bytes)?, None),
        };
    Ok(Tombstone {
        at: Timestamp(at),
        queue: QueueId(queue),
        sent: sent_of(&sent),
        decision: discards.map(Decision::discard_if),
        notice: Notice::from_number(notice).ok_or_else(|| Unreadable::malformed("its notice is unknown"))?,
        batch,
    })
}

pub(crate) fn encode_lost_inputs(marks: impl IntoIterator<Item = SentBy>) -> Bytes {
    write(&Vec::from_iter(marks.into_iter().map(sent_by_form)), 64)
}

pub(crate) fn decode_lost_inputs(bytes: &[u8]) -> Result<Vec<SentBy>, Unreadable> {
    read(bytes).map(|marks: Vec<_>| marks.into_iter().map(sent_by_of).collect())
}

/// `number` is that of the row's slot.
pub(crate) fn encode_sent_row(number: u64, mark: SentBy) -> Bytes {
    write(&(number, sent_by_form(mark)), 64)
}

pub(crate) fn decode_sent_row(bytes: &[u8]) -> Result<(u64, SentBy), Unreadable> {
    read(bytes).map(|(number, mark)| (number, sent_by_of(mark)))
}

#[cfg(test)]
mod tests {
    use super::super::replay::resource_name;
    use super::*;
    use crate::orphans::Sent;
    use crate::replay::ReplayCommand;
    use crate::{Command, decode_command, encode_command};

    #[test]
    fn the_stored_forms_stay() {
        let id = tombstone_id_of((([8; 16], 3, 9), [6; 16], 5));
        let (sender, decision) = ([&[8; 16][..], &[3, 9]].concat(), Decision::Discard);
        let ids = [&[1][..], &sender, &[6; 16], &[5]].concat();
        let decide = ReplayCommand::DecideGone { resource: resource_name("a").unwrap(), messages: vec![id], decision };
        let notify = ReplayCommand::Notify { messages: vec![id] };
        for (command, form) in [(decide, [&[8, 1, b'a'][..], &ids, &[1]].concat()), (notify, [&[9][..], &ids].concat())]
        {
            let (command, mut bytes) = (Command::Replay(command), Vec::new());
            encode_command(&command, &mut bytes);
            assert_eq!(bytes, [&[1, 29][..], &form].concat());
            assert_eq!(decode_command(&bytes.into()), Ok(command));
        }

        let (at, sent) = (Timestamp(20), Sent::Message(4));
        let tombstone =
            Tombstone { at, queue: QueueId(2), sent, decision: Some(decision), notice: Notice::Hold, batch: None };
        let bytes = [1, 20, 2, 0, 4, 1, 1, 1];
        assert_eq!((&encode_tombstone(&tombstone)[..], decode_tombstone(&bytes)), (&bytes[..], Ok(tombstone)));
        let (in_batch, bytes) = (Tombstone { batch: Some(6), ..tombstone }, [2, 20, 2, 0, 4, 1, 1, 1, 6]);
        assert_eq!((&encode_tombstone(&in_batch)[..], decode_tombstone(&bytes)), (&bytes[..], Ok(in_batch)));
        let (marks, bytes) = (vec![tombstone.mark(id)], [&[1, 1][..], &sender, &[0, 4]].concat());
        assert_eq!((&encode_lost_inputs(marks.clone())[..], decode_lost_inputs(&bytes)), (&bytes[..], Ok(marks)));
        let (mark, bytes) = (tombstone.mark(id), [&[1, 7][..], &sender, &[0, 4]].concat());
        assert_eq!((&encode_sent_row(7, mark)[..], decode_sent_row(&bytes)), (&bytes[..], Ok((7, mark))));
        let (slot, bytes) = (Slot { number: 7, at, key: vec![0x52].into() }, Bytes::from(vec![1, 7, 20, 1, 0x52]));
        assert_eq!((encode_slot(&slot), decode_slot(&bytes)), (bytes.clone(), Ok(slot)));
    }
}
