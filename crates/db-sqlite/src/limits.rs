//! The limits for SQLite, each with its reason.

use std::time::Duration;

/// The capacity of a connection thread's command channel. There is only one caller at a time, so it never fills up.
pub const SQLITE_COMMANDS_MAX: usize = 2;

/// SQLite's own wait for a lock, per attempt (P15).
pub const SQLITE_BUSY_TIMEOUT: Duration = Duration::from_secs(5);

/// Attempts at a COMMIT that finds the database busy. Its transaction stays open meanwhile (P15).
pub const SQLITE_COMMIT_ATTEMPTS: u32 = 4;

/// How long a check watches the write lock before it calls an invisible marker open (P125). Most writers end sooner.
pub const WRITER_AWAITED_FOR: Duration = Duration::from_millis(50);

/// The pause between two looks at the write lock.
pub const WRITER_POLLED_EVERY: Duration = Duration::from_millis(2);

/// From this size of the WAL on, a checkpoint holds up the writers. It is four times SQLite's own threshold.
pub const WAL_PAGES_TARGET: i64 = 4_000;

/// How long such a checkpoint waits for the writer, and for each reader. The next health check tries again.
pub const CHECKPOINT_WAITS_FOR: Duration = Duration::from_millis(100);
