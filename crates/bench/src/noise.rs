//! Deterministic random text for message bodies. It keeps a compressing file system or store from inflating the
//! results.

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;

use crate::limits::NOISE_BYTES;

/// Bodies of random letters and digits.
#[derive(Debug)]
pub struct Noise {
    bytes: Bytes,
    next: AtomicUsize,
}

impl Noise {
    /// `length` is the longest piece that can be cut from it.
    pub fn new(length: usize) -> Noise {
        Noise { bytes: letters(NOISE_BYTES + length).into(), next: AtomicUsize::new(0) }
    }

    /// A piece that differs from those before it, without a copy.
    pub fn piece(&self, length: usize) -> Bytes {
        // An odd step reaches every offset of the noise before it comes to one again.
        let from = self.next.fetch_add(length | 1, Ordering::Relaxed) % NOISE_BYTES;
        self.bytes.slice(from..from + length)
    }
}

/// Marsaglia's xorshift, six bits a letter.
pub fn letters(length: usize) -> Vec<u8> {
    const LETTERS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let mut state = 0x9e37_79b9_7f4a_7c15_u64;
    let mut bytes = Vec::with_capacity(length + 8);
    while bytes.len() < length {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        bytes.extend(state.to_le_bytes().map(|byte| LETTERS[usize::from(byte % 64)]));
    }
    bytes.truncate(length);
    bytes
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn pieces_have_the_requested_length_and_differ() {
        let noise = Noise::new(1024);
        let pieces: Vec<Bytes> = (0..20_000).map(|_| noise.piece(1024)).collect();
        assert!(pieces.iter().all(|piece| piece.len() == 1024));
        let different: BTreeSet<&Bytes> = pieces.iter().collect();
        assert_eq!(different.len(), pieces.len());
        assert_eq!(Noise::new(1).piece(1).len(), 1);
    }
}
