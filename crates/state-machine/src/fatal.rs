//! Failures that end the process.

use handfast_store::StoreError;

use crate::codec::BatchUnreadable;
use crate::limits::FEATURE_LEVEL;

/// The member cannot go on: the process ends and says why (D12).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Fatal {
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The data needs a newer program (P31).
    #[error(
        "the data is of a newer version: its feature level is {level}, and this program knows {FEATURE_LEVEL}; start it with a newer program"
    )]
    Newer { level: u16 },
    #[error("log entry {index} cannot be read: {cause}")]
    Entry { index: u64, cause: BatchUnreadable },
}

/// A record of the machine's own that cannot be read.
pub(crate) fn unreadable(what: &'static str, key: &[u8], cause: &dyn std::fmt::Display) -> StoreError {
    StoreError::Unreadable { what, key: format!("{key:02x?}"), cause: cause.to_string() }
}
