//! The four kinds of log record. Payloads are opaque bytes that the log never interprets.

use bytes::Bytes;

/// One record of the log. Records take effect in the order in which they were written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Record {
    /// The entry at `index`, which follows the last one without a gap. The first entry of a log has
    /// index 1.
    Entry { index: u64, payload: Bytes },
    /// Replaces the state kept beside the entries; the latest one wins.
    State { payload: Bytes },
    /// Deletes the entries above `index`.
    TruncateAfter { index: u64 },
    /// Deletes the entries up to and including `index`. If the log ended before `index`, the next entry is `index + 1`.
    /// The payload is the caller's description of the purge point.
    Purge { index: u64, payload: Bytes },
}

impl Record {
    /// The payload; empty for a truncation.
    pub fn payload(&self) -> &[u8] {
        match self {
            Record::Entry { payload, .. } | Record::State { payload } | Record::Purge { payload, .. } => payload,
            Record::TruncateAfter { .. } => &[],
        }
    }

    /// The index the record is about; a state has none and is stored with 0.
    pub(crate) fn index(&self) -> u64 {
        match self {
            Record::Entry { index, .. } | Record::TruncateAfter { index } | Record::Purge { index, .. } => *index,
            Record::State { .. } => 0,
        }
    }
}
