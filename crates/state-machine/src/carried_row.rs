//! Seals the content of a carried row. Other users of the database can then neither read its messages, nor write a row
//! that is sent with the authority of the transaction's owner (P264).

use std::fmt;

use bytes::Bytes;
use chacha20poly1305::aead::{Aead, KeyInit};
use chacha20poly1305::{ChaCha20Poly1305, Nonce};
use handfast_mutants::{Mutant, is};
use handfast_protocol::GlobalId;

/// A random key for the transactions that one request begins. No client sees it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct CarryingKey(pub [u8; 32]);

impl fmt::Debug for CarryingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CarryingKey")
    }
}

impl CarryingKey {
    /// A transaction is delegated once, so its sequence number is a nonce.
    fn cipher(&self, id: GlobalId) -> (ChaCha20Poly1305, Nonce) {
        let mut nonce = [0; 12];
        if !is(Mutant::OpensOthersRow) {
            nonce[4..].copy_from_slice(&id.sequence.to_be_bytes());
        }
        (ChaCha20Poly1305::new(&self.0.into()), nonce.into())
    }

    pub(crate) fn seal(&self, id: GlobalId, content: &[u8]) -> Vec<u8> {
        let (cipher, nonce) = self.cipher(id);
        cipher.encrypt(&nonce, content).expect("the content is small")
    }

    /// Returns `None` unless the content was sealed with this key, for this transaction.
    pub(crate) fn open(&self, id: GlobalId, content: &[u8]) -> Option<Bytes> {
        let (cipher, nonce) = self.cipher(id);
        cipher.decrypt(&nonce, content).ok().map(Bytes::from)
    }
}

#[cfg(test)]
mod tests {
    use handfast_queue::{ClientId, Command, Work};

    use super::*;
    use crate::codec::{decode_carried, encode_carried};
    use crate::state::local_branch;

    #[test]
    fn the_stored_form_stays_and_opens_only_for_its_transaction() {
        let (key, id) = (CarryingKey([1; 32]), GlobalId::from_bytes(&[7; 40]).unwrap());
        let command = Command::AddSends { xid: local_branch(id), client: ClientId(9), work: Work::default() };
        let sealed = key.seal(id, &encode_carried(&(1..3), &command));
        let stored = "d457d60b488dfbed55ff0a795317e6af906724b21e3ee11be34502f23f9b16705586fcf589b8a9456dc412c8124a3f05c94e\
                      074c328e4eb1678ea73973ef748af78e45b7d5e31dab10";
        assert_eq!(hex::encode(&sealed), stored);
        assert_eq!(decode_carried(&key.open(id, &sealed).unwrap()), Ok((1..3, command)));
        assert_eq!(key.open(GlobalId { sequence: 1, ..id }, &sealed), None);
        assert_eq!(CarryingKey([2; 32]).open(id, &sealed), None);
        assert_eq!(key.open(id, &[]), None);
    }
}
