//! The bounds of the use of SQLite, each with its reason.

use std::time::Duration;

/// Commands that can wait for the thread of a connection. Only one caller at a time uses it, so there is always room.
pub const SQLITE_COMMANDS_MAX: usize = 2;

/// SQLite's own wait for a lock, per attempt (P15).
pub const SQLITE_BUSY_TIMEOUT: Duration = Duration::from_secs(5);

/// Attempts at a COMMIT that finds the database busy. Its transaction stays open meanwhile (P15).
pub const SQLITE_COMMIT_ATTEMPTS: u32 = 4;
