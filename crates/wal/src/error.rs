//! The errors of the log: [`OpenError`] for recovery, and [`LogError`] for every later call.

use thiserror::Error;

use crate::disk::DiskError;

/// Why the log cannot be opened. An attempt that fails with `Corrupt`, `MissingSegment` or `NewerFormat` leaves the
/// segments unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum OpenError {
    /// Durable bytes have changed (P28, D12). A torn tail is above the synced position, so it is never reported as
    /// corruption.
    #[error(
        "{file} is corrupt at offset {offset} (bad {corruption}), although it was fsynced up to offset {synced}; \
         restore the data directory from a backup"
    )]
    Corrupt { file: String, offset: u64, synced: u64, corruption: Corruption },
    #[error(
        "{file} is missing, and the log still needs its entries from index {first_needed} on; restore the data \
         directory from a backup"
    )]
    MissingSegment { file: String, first_needed: u64 },
    #[error(
        "{file} has format version {found}, but this version of Handfast supports only up to {supported}; upgrade \
         Handfast"
    )]
    NewerFormat { file: String, found: u32, supported: u32 },
    #[error("not enough disk space: opening the log needs {needed} bytes; free some space and restart")]
    NoSpace { needed: u64 },
    #[error("invalid segment size {segment_bytes}: choose a multiple of 8 from {min} to {max} bytes")]
    SegmentBytes { segment_bytes: u64, min: u64, max: u64 },
    #[error(transparent)]
    Disk(#[from] DiskError),
}

/// Why a call on an open log failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum LogError {
    /// A write or a sync failed. The log is poisoned from here on (D12).
    #[error("log I/O error: {0}")]
    Disk(DiskError),
    /// An earlier write or sync failed; this call did nothing.
    #[error("the log is unusable after an earlier I/O error: {cause}")]
    Poisoned { cause: DiskError },
    /// Nothing was written, and the log remains usable (P18).
    #[error("the disk is full: the records need {needed} bytes, but the log has only {headroom} left; free some space")]
    NoSpace { needed: u64, headroom: u64 },
    #[error("a record of {bytes} bytes exceeds the limit of {limit} bytes")]
    TooLarge { bytes: u64, limit: u64 },
    #[error("entry {found} is out of order: the next index is {expected}")]
    OutOfOrder { expected: u64, found: u64 },
    #[error("index {index} is below the purge point {purged}")]
    BelowPurge { index: u64, purged: u64 },
    /// The stored bytes of an entry have changed (D12). A read never hides this by returning fewer entries.
    #[error("{file} is corrupt at offset {offset} (entry {index}); restore the data directory from a backup")]
    Corrupt { file: String, offset: u64, index: u64 },
    /// A read failed. This does not poison the log, because a failed read does not affect durability.
    #[error("the log cannot be read: {0}")]
    Read(DiskError),
    #[error("the log is closed")]
    Closed,
}

/// The part of a segment that is corrupt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
#[display(rename_all = "lowercase")]
pub enum Corruption {
    #[display("segment header")]
    SegmentHeader,
    #[display("batch header")]
    BatchHeader,
    Record,
    /// The checksums are valid, but the contents contradict the preceding data.
    Sequence,
}
