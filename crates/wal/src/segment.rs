//! The name and header of a segment, which is one file of the log. The header links to the previous segment. The first
//! batch is the *preamble*: it repeats the latest state and purge point, so that older segments can be deleted.
//!
//! A file is renamed to a segment only after its header, its preamble and any copied records are durable, so a bad
//! header always means corruption. Only the process that created a segment appends to it, so the salt identifies one
//! use of the file.

use std::fmt;
use std::num::NonZeroU64;

use crate::frame::{BATCH_HEADER_BYTES, Salt, framed_bytes, u32_at, u64_at};
use crate::limits::{METADATA_BYTES_MAX, METADATA_SEGMENT_SHARE};

pub(crate) const SEGMENT_HEADER_BYTES: u64 = 64;
pub(crate) const FORMAT_VERSION: u32 = 1;

const SEGMENT_MAGIC: &[u8; 8] = b"HFLOGSEG";
const SEGMENT_SUFFIX: &str = ".log";
const SPARE_SUFFIX: &str = ".spare";
const DIGITS: usize = 16;

/// The number of a segment. Grows with each segment that is begun and is never used again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Sequence(NonZeroU64);

/// The point at which a segment takes over from the one before it. The log up to this point is durable and valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) sequence: Sequence,
    pub(crate) end: u64,
}

/// The first bytes of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SegmentHeader {
    pub(crate) sequence: Sequence,
    pub(crate) salt: Salt,
    /// None for the first segment of a log.
    pub(crate) previous: Option<Link>,
    /// The index that the next entry would have had when the segment began.
    pub(crate) next_index: u64,
    /// Everything below this offset was durable before the file got its name (P28).
    pub(crate) synced: u64,
}

/// Why a segment header cannot be decoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeaderError {
    Corrupt,
    Newer { version: u32 },
}

/// A parsed file name in the log directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FileName {
    Segment(Sequence),
    /// A preallocated file that will become a segment. Its contents are ignored.
    Spare(u64),
}

impl Sequence {
    pub(crate) const FIRST: Sequence = Sequence(NonZeroU64::MIN);

    pub(crate) fn new(number: u64) -> Option<Self> {
        NonZeroU64::new(number).map(Sequence)
    }

    pub(crate) fn get(self) -> u64 {
        self.0.get()
    }

    pub(crate) fn next(self) -> Self {
        Sequence(self.0.checked_add(1).expect("a log cannot begin 2^64 segments"))
    }

    pub(crate) fn file_name(self) -> String {
        FileName::Segment(self).to_string()
    }
}

impl fmt::Display for FileName {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (number, suffix) = match self {
            FileName::Segment(sequence) => (sequence.get(), SEGMENT_SUFFIX),
            FileName::Spare(number) => (*number, SPARE_SUFFIX),
        };
        // `{:016x}` writes the zeros one by one, which took a fortieth of the time of a simulated recovery.
        let digit = |at: usize| b"0123456789abcdef"[(number >> (4 * (DIGITS - 1 - at))) as usize & 0xF];
        let digits: [u8; DIGITS] = std::array::from_fn(digit);
        formatter.write_str(std::str::from_utf8(&digits).map_err(|_| fmt::Error)?)?;
        formatter.write_str(suffix)
    }
}

impl FileName {
    /// None if the file is not one of the log's.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let number = |digits: &str| {
            let plain = digits.len() == DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
            if plain { u64::from_str_radix(digits, 16).ok() } else { None }
        };
        if let Some(digits) = name.strip_suffix(SEGMENT_SUFFIX) {
            return number(digits).and_then(Sequence::new).map(FileName::Segment);
        }
        name.strip_suffix(SPARE_SUFFIX).and_then(number).map(FileName::Spare)
    }
}

impl SegmentHeader {
    pub(crate) fn encode(&self) -> [u8; SEGMENT_HEADER_BYTES as usize] {
        let mut bytes = [0; SEGMENT_HEADER_BYTES as usize];
        let (previous, previous_end) = self.previous.map_or((0, 0), |link| (link.sequence.get(), link.end));
        bytes[..8].copy_from_slice(SEGMENT_MAGIC);
        bytes[12..16].copy_from_slice(&FORMAT_VERSION.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.sequence.get().to_le_bytes());
        bytes[24..32].copy_from_slice(&self.salt.value().to_le_bytes());
        bytes[32..40].copy_from_slice(&previous.to_le_bytes());
        bytes[40..48].copy_from_slice(&previous_end.to_le_bytes());
        bytes[48..56].copy_from_slice(&self.next_index.to_le_bytes());
        bytes[56..64].copy_from_slice(&self.synced.to_le_bytes());
        let crc = crc32c::crc32c(&bytes[12..]);
        bytes[8..12].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// The checksum is at the same offset in every format version, which distinguishes a newer file from a corrupt one.
    pub(crate) fn decode(bytes: &[u8; SEGMENT_HEADER_BYTES as usize]) -> Result<Self, HeaderError> {
        if &bytes[..8] != SEGMENT_MAGIC || crc32c::crc32c(&bytes[12..]) != u32_at(bytes, 8) {
            return Err(HeaderError::Corrupt);
        }
        let version = u32_at(bytes, 12);
        if version != FORMAT_VERSION {
            return Err(HeaderError::Newer { version });
        }
        let (end, next_index) = (u64_at(bytes, 40), u64_at(bytes, 48));
        let previous = Sequence::new(u64_at(bytes, 32)).map(|sequence| Link { sequence, end });
        // The first entry of a log has index 1.
        if next_index == 0 || (previous.is_none() && next_index > 1) {
            return Err(HeaderError::Corrupt);
        }
        Ok(SegmentHeader {
            sequence: Sequence::new(u64_at(bytes, 16)).ok_or(HeaderError::Corrupt)?,
            salt: Salt::new(u64_at(bytes, 24)),
            previous,
            next_index,
            synced: u64_at(bytes, 56),
        })
    }
}

/// The largest `State` or `Purge` payload in a log of such segments.
pub(crate) fn metadata_bytes_max(segment_bytes: u64) -> u64 {
    METADATA_BYTES_MAX.min(segment_bytes / METADATA_SEGMENT_SHARE)
}

/// Bytes for batches in a fresh segment, even if it opens with the largest state and purge point.
pub(crate) fn usable_bytes(segment_bytes: u64) -> u64 {
    let preamble = BATCH_HEADER_BYTES + 2 * framed_bytes(metadata_bytes_max(segment_bytes));
    segment_bytes - SEGMENT_HEADER_BYTES - preamble
}

/// Bytes that entries leave free for one state and one purge, each in a batch of its own.
pub(crate) fn reserve_bytes(segment_bytes: u64) -> u64 {
    2 * (BATCH_HEADER_BYTES + framed_bytes(metadata_bytes_max(segment_bytes)))
}

/// The largest entry in a log of such segments: one that fills a fresh segment.
pub(crate) fn entry_bytes_max(segment_bytes: u64) -> u64 {
    usable_bytes(segment_bytes) - BATCH_HEADER_BYTES - framed_bytes(0) - 7
}

#[cfg(test)]
#[path = "segment_test.rs"]
mod tests;
