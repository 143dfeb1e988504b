//! The SQL for a connection that Handfast has opened, or has borrowed whole.

pub const JOURNAL: &str = "PRAGMA journal_mode = WAL";

/// In WAL mode, FULL flushes the log at each commit. In the other modes, only EXTRA also flushes the directory (P13).
pub const FLUSHED_IN_WAL: &str = "PRAGMA synchronous = FULL";
pub const FLUSHED_ELSEWHERE: &str = "PRAGMA synchronous = EXTRA";

/// Inserts the marker row, as the last statement before the commit (P11).
pub const MARK: &str = "INSERT INTO handfast_outcome (gtrid, outcome) VALUES (?1, 'committed')";
