//! Errors after which the process must exit.

use handfast_store::StoreError;

use crate::codec::BatchUnreadable;
use crate::limits::FEATURE_LEVEL;

/// An unrecoverable error. The process reports it and exits (D12).
#[derive(Debug, thiserror::Error)]
pub enum Fatal {
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The data requires a newer binary (P31).
    #[error(
        "the data is from a newer version: its feature level is {level}, and this binary supports up to {FEATURE_LEVEL}; use a newer binary"
    )]
    Newer { level: u16 },
    #[error("log entry {index} cannot be read: {cause}")]
    Entry { index: u64, cause: BatchUnreadable },
}

/// The error for one of this crate's own records that cannot be decoded.
pub(crate) fn unreadable(what: &'static str, key: &[u8], cause: &dyn std::fmt::Display) -> StoreError {
    StoreError::Unreadable { what, key: format!("{key:02x?}"), cause: cause.to_string() }
}
