//! Identifies the key of a message in a keyed queue.

use handfast_mutants::{Mutant, is};
use handfast_protocol::Order;
use sha2::{Digest, Sha256};

use crate::{QueueId, StoredMessage};

/// The first 128 bits of a key's SHA-256. Users choose the keys, so with a weaker hash a sender could block another
/// sender's key. Hashes are persisted, so their computation must never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyHash(pub(crate) [u8; 16]);

impl KeyHash {
    pub fn of(key: &[u8]) -> KeyHash {
        KeyHash(*Sha256::digest(key).first_chunk().expect("SHA-256 has 32 bytes"))
    }
}

/// One key of one queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueueKey {
    pub queue: QueueId,
    pub hash: KeyHash,
}

/// The key of all messages of a queue in strict order (Q33). Its hash is stored.
const STRICT_KEY: &[u8] = b"*";

impl StoredMessage {
    /// Returns the key that orders the message in a queue with this `order`, or `None` if it waits for no other message.
    pub fn key_under(&self, order: Order) -> Option<&[u8]> {
        match order {
            Order::Key => self.more.as_ref()?.order_key.as_ref().map(String::as_bytes),
            Order::Correlation => Some(&self.properties.correlation_id[..]).filter(|id| !id.is_empty()),
            Order::Strict if !is(Mutant::IgnoresStrictOrder) => Some(STRICT_KEY),
            _ => None,
        }
    }

    pub(crate) fn key_hash(&self, order: Order) -> Option<KeyHash> {
        self.key_under(order).map(KeyHash::of)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The test vector of FIPS 180-2.
    #[test]
    fn the_hash_is_the_start_of_sha_256() {
        assert_eq!(u128::from_be_bytes(KeyHash::of(b"abc").0), 0xba7816bf_8f01cfea_414140de_5dae2223);
    }
}
