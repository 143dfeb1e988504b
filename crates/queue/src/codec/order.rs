//! Serialization of the records of order keys.

use bytes::Bytes;

use super::{Unreadable, append_as, read, read_form, version_of, write};
use crate::{KeyHash, QueueId, QueueKey, Turn};

/// The summary of a key that has messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct KeyRecord {
    pub first: Turn,
    pub messages: u64,
}

/// The version of a key's record whose first message has a position of its own.
const WITH_PLACE: u8 = 2;

pub(crate) fn encode_key_record(&KeyRecord { first, messages }: &KeyRecord) -> Bytes {
    let Some(place) = first.place else { return write(&(first.rank, messages), 19) };
    let mut bytes = Vec::new();
    append_as(WITH_PLACE, &(first.rank, place, messages), &mut bytes);
    bytes.into()
}

pub(crate) fn decode_key_record(bytes: &[u8]) -> Result<KeyRecord, Unreadable> {
    let (rank, place, messages) = match version_of(bytes)? {
        (WITH_PLACE, rest) => read_form(rest).map(|(rank, place, messages)| (rank, Some(place), messages))?,
        _ => read(bytes).map(|(rank, messages)| (rank, None, messages))?,
    };
    Ok(KeyRecord { first: Turn { rank, place }, messages })
}

pub(crate) fn encode_held_keys(keys: &[QueueKey]) -> Bytes {
    let forms: Vec<(u32, [u8; 16])> = keys.iter().map(|key| (key.queue.0, key.hash.0)).collect();
    write(&forms, 4 + 21 * keys.len())
}

pub(crate) fn decode_held_keys(bytes: &[u8]) -> Result<Vec<QueueKey>, Unreadable> {
    let forms: Vec<(u32, [u8; 16])> = read(bytes)?;
    Ok(forms.into_iter().map(|(queue, hash)| QueueKey { queue: QueueId(queue), hash: KeyHash(hash) }).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_forms_stay() {
        let record = KeyRecord { first: Turn { rank: 7, place: Some((0, 2)) }, messages: 3 };
        let bytes = [2, 7, 0, 2, 3];
        assert_eq!((&encode_key_record(&record)[..], decode_key_record(&bytes)), (&bytes[..], Ok(record)));
        let record = KeyRecord { first: Turn { rank: 7, place: None }, messages: 3 };
        assert_eq!((&encode_key_record(&record)[..], decode_key_record(&[1, 7, 3])), (&[1, 7, 3][..], Ok(record)));
        let keys = vec![QueueKey { queue: QueueId(2), hash: KeyHash([9; 16]) }];
        let bytes = [&[1, 1, 2][..], &[9; 16]].concat();
        assert_eq!((&encode_held_keys(&keys)[..], decode_held_keys(&bytes)), (&bytes[..], Ok(keys)));
    }
}
