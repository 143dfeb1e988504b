//! The contents of a simulated file. Trailing zeros take no memory, so preallocation is cheap.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// Bytes beyond `written` and below `length` are zeros. Copies share what is written until one of them changes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Image {
    written: Arc<Vec<u8>>,
    length: u64,
}

/// Hashes a checksum of the bytes, which is faster than hashing the bytes.
impl Hash for Image {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (crc32c::crc32c(&self.written), self.length).hash(state);
    }
}

impl Image {
    pub(super) fn length(&self) -> u64 {
        self.length
    }

    pub(super) fn data_end(&self) -> u64 {
        self.written.len() as u64
    }

    pub(super) fn write(&mut self, offset: u64, bytes: &[u8]) {
        let start = offset as usize;
        let end = start + bytes.len();
        let written = Arc::make_mut(&mut self.written);
        if written.len() < end {
            written.resize(end, 0);
        }
        written[start..end].copy_from_slice(bytes);
        self.length = self.length.max(end as u64);
    }

    pub(super) fn set_length(&mut self, length: u64) {
        if (self.written.len() as u64) > length {
            Arc::make_mut(&mut self.written).truncate(length as usize);
        }
        self.length = length;
    }

    /// Fills the buffer. Returns false if the file is too short.
    pub(super) fn read(&self, offset: u64, buffer: &mut [u8]) -> bool {
        if offset + buffer.len() as u64 > self.length {
            return false;
        }
        let start = (offset as usize).min(self.written.len());
        let end = (start + buffer.len()).min(self.written.len());
        let (stored, zeros) = buffer.split_at_mut(end - start);
        stored.copy_from_slice(&self.written[start..end]);
        zeros.fill(0);
        true
    }

    pub(super) fn flip(&mut self, offset: u64, bit: u8) {
        assert!(offset < self.length, "a flip must be within the file");
        let mut byte = [0];
        assert!(self.read(offset, &mut byte), "the offset was checked");
        self.write(offset, &[byte[0] ^ (1 << (bit % 8))]);
    }
}
