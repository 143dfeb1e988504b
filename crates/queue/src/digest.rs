//! A non-cryptographic hash for comparing messages and error texts. The algorithm must never change, because digests
//! are persisted and every cluster member must compute the same value (P31).

/// FNV-1a with 64 bits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Digest(pub u64);

impl Default for Digest {
    fn default() -> Digest {
        Digest(0xcbf2_9ce4_8422_2325)
    }
}

impl Digest {
    /// Adds bytes without a delimiter, so the next call continues the same field.
    pub fn add(&mut self, bytes: &[u8]) {
        let add = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        self.0 = bytes.iter().fold(self.0, add);
    }

    /// Adds a complete field. Its length is hashed too, to separate it from the next field.
    pub fn add_part(&mut self, bytes: &[u8]) {
        self.add(bytes);
        self.add(&(bytes.len() as u64).to_be_bytes());
    }
}
