//! Serialization of the records of keyed queues.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Unreadable, read, write};
use crate::{KeyHash, QueueId, QueueKey};

/// The summary of a key that has messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyRecord {
    /// The sequence of the first message.
    pub first: u64,
    pub messages: u64,
}

pub(crate) fn encode_key_record(record: &KeyRecord) -> Bytes {
    write(record, 19)
}

pub(crate) fn decode_key_record(bytes: &[u8]) -> Result<KeyRecord, Unreadable> {
    read(bytes)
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
        let record = KeyRecord { first: 7, messages: 3 };
        assert_eq!((&encode_key_record(&record)[..], decode_key_record(&[1, 7, 3])), (&[1, 7, 3][..], Ok(record)));
        let keys = vec![QueueKey { queue: QueueId(2), hash: KeyHash([9; 16]) }];
        let bytes = [&[1, 1, 2][..], &[9; 16]].concat();
        assert_eq!((&encode_held_keys(&keys)[..], decode_held_keys(&bytes)), (&bytes[..], Ok(keys)));
    }
}
