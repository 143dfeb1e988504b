//! The settings with which a log is opened.

use crate::error::OpenError;
use crate::limits::{CACHE_BYTES_DEFAULT, SEGMENT_BYTES_DEFAULT, SEGMENT_BYTES_MAX, SEGMENT_BYTES_MIN};

/// The settings of a log. They may change between restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogOptions {
    /// The size of newly created segments.
    pub segment_bytes: u64,
    /// Payload bytes of recent entries that are kept in memory. Entries that are not written yet are always kept, in
    /// addition.
    pub cache_bytes: usize,
    /// Mixed into the salt of each segment. The server passes a random number, so that a client cannot craft a message
    /// body that looks like a batch header. A simulation may pass any number.
    pub salt: u64,
}

impl Default for LogOptions {
    fn default() -> Self {
        LogOptions { segment_bytes: SEGMENT_BYTES_DEFAULT, cache_bytes: CACHE_BYTES_DEFAULT, salt: 0 }
    }
}

impl LogOptions {
    pub(crate) fn validate(self) -> Result<Self, OpenError> {
        let possible = (SEGMENT_BYTES_MIN..=SEGMENT_BYTES_MAX).contains(&self.segment_bytes)
            && self.segment_bytes.is_multiple_of(8);
        if !possible {
            return Err(OpenError::SegmentBytes {
                segment_bytes: self.segment_bytes,
                min: SEGMENT_BYTES_MIN,
                max: SEGMENT_BYTES_MAX,
            });
        }
        Ok(self)
    }
}
