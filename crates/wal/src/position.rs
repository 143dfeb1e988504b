//! A byte position in the log: a segment and an offset within it.

/// The position after an append. Positions are ordered as in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, derive_more::Display)]
#[display("{segment}:{offset}")]
pub struct Position {
    /// Sequence of the segment; never reused.
    pub segment: u64,
    /// Bytes from the start of that segment.
    pub offset: u64,
}
