//! Errors of the log: one enum for opening it, one for all later calls.

use std::fmt;

use thiserror::Error;

use crate::disk::DiskError;

/// Why a log does not open. A start that ends in `Corrupt`, `MissingSegment` or `NewerFormat` has changed nothing on the
/// disk.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum OpenError {
    /// Bytes that were durable have changed (P28, D12). A torn tail is never reported as this, because it lies above the
    /// synced position.
    #[error(
        "{file} is damaged at offset {offset} ({corruption}), below what was durable up to offset {synced}: restore the directory from a copy"
    )]
    Corrupt { file: String, offset: u64, synced: u64, corruption: Corruption },
    #[error(
        "{file} is missing and holds entries from {first_needed} on, which are not purged: restore the directory from a copy"
    )]
    MissingSegment { file: String, first_needed: u64 },
    #[error(
        "{file} has a format of version {found} and this program reads up to {supported}: start a newer version of the program"
    )]
    NewerFormat { file: String, found: u32, supported: u32 },
    #[error("opening the log needs {needed} bytes and the disk has no room for them: free some space and start again")]
    NoSpace { needed: u64 },
    #[error("segments of {segment_bytes} bytes are not possible: choose a multiple of 8 from {min} to {max}")]
    SegmentBytes { segment_bytes: u64, min: u64, max: u64 },
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// Why the log refuses a call.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum LogError {
    /// A write or a sync failed. The log is poisoned from here on (D12).
    #[error("the log failed: {0}")]
    Disk(DiskError),
    /// An earlier write or sync failed; this call did nothing.
    #[error("the log takes nothing since it failed earlier: {cause}")]
    Poisoned { cause: DiskError },
    /// Nothing was written and the log goes on (P18).
    #[error(
        "the log has room for {headroom} bytes, the records need {needed}, and the disk gives no more: free some space"
    )]
    NoSpace { needed: u64, headroom: u64 },
    #[error("a record of {bytes} bytes is over the limit of {limit}")]
    TooLarge { bytes: u64, limit: u64 },
    #[error("entry {found} does not follow: the next index is {expected}")]
    OutOfOrder { expected: u64, found: u64 },
    #[error("index {index} is below the purge point {purged}")]
    BelowPurge { index: u64, purged: u64 },
    /// The stored bytes of an entry have changed (D12). The log never answers with a shorter result instead.
    #[error("{file} is damaged at offset {offset}, where entry {index} is stored: restore the directory from a copy")]
    Corrupt { file: String, offset: u64, index: u64 },
    /// The disk refused a read. This does not poison the log, because a read changes nothing that was promised.
    #[error("the log cannot be read: {0}")]
    Read(DiskError),
    #[error("the log is closed")]
    Closed,
}

/// The part of a segment that is damaged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Corruption {
    SegmentHeader,
    BatchHeader,
    Record,
    /// The checksums are right, but the contents contradict what comes before them.
    Sequence,
}

impl fmt::Display for Corruption {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Corruption::SegmentHeader => "segment header",
            Corruption::BatchHeader => "batch header",
            Corruption::Record => "record",
            Corruption::Sequence => "sequence",
        })
    }
}
