//! The limits of the trigger runner, each with its reason.

use std::time::Duration;

/// The maximum number of workers. Each holds a transaction and a database connection, and PostgreSQL allows 100
/// connections by default.
pub const WORKERS_MAX: u16 = 64;

/// The longest wait of one transaction for its message. The statements have their own time after it.
pub const RECEIVE_WAIT: Duration = Duration::from_secs(20);

/// The receive timeout with `--until-empty`. When it expires, the trigger checks whether the queue is empty.
pub const RECEIVE_WAIT_UNTIL_EMPTY: Duration = Duration::from_millis(500);

/// The longest wait of one attempt to become the exclusive reader, while there is another one.
pub const EXCLUSIVE_WAIT: Duration = Duration::from_secs(5);

/// The exponential backoff between retries while the server or the database is unavailable.
pub const PAUSE_MIN: Duration = Duration::from_millis(50);
pub const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Interval of the progress lines if standard error is no terminal.
pub const PROGRESS_EVERY: Duration = Duration::from_secs(10);

/// Extra transaction time, beyond the receive and the statements, for committing or for classifying a failure.
pub const END_WITHIN: Duration = Duration::from_secs(30);

/// Work at an unresponsive database is abandoned this long before the transaction times out, because a timeout would
/// count against the message (P103).
pub const ROLLBACK_WITHIN: Duration = Duration::from_secs(10);

/// The maximum number of interrupted messages to remember. Beyond it, other triggers have probably taken the oldest
/// ones.
pub const INTERRUPTIONS_MAX: usize = 1_000;
