//! A byte position in the log: a segment and an offset within it.

use std::fmt;

/// The position after an append. Positions are ordered as in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// Sequence of the segment; never reused.
    pub segment: u64,
    /// Bytes from the start of that segment.
    pub offset: u64,
}

impl fmt::Display for Position {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}:{}", self.segment, self.offset)
    }
}
