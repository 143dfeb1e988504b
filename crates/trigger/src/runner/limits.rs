//! The bounds of a trigger, each with its reason.

use std::time::Duration;

/// Each worker holds a transaction, and a connection to the database, which allows a hundred by default.
pub const WORKERS_MAX: u16 = 64;

/// The longest wait of one transaction for its message. The statements have their own time after it.
pub const RECEIVE_WAIT: Duration = Duration::from_secs(20);

/// The same for a trigger that ends with an empty queue. After this wait it checks whether the queue is empty.
pub const RECEIVE_WAIT_UNTIL_EMPTY: Duration = Duration::from_millis(500);

/// The longest wait of one attempt to become the exclusive reader, while there is another one.
pub const EXCLUSIVE_WAIT: Duration = Duration::from_secs(5);

/// Pauses between tries while a server or a database is away. They double from the first to the last.
pub const PAUSE_MIN: Duration = Duration::from_millis(50);
pub const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Interval of the progress lines if standard error is no terminal.
pub const PROGRESS_EVERY: Duration = Duration::from_secs(10);

/// The time of a transaction beyond its receive and its statements: to commit, or to find out whose fault a failure was.
pub const END_WITHIN: Duration = Duration::from_secs(30);

/// Work at a database that does not answer is given up so long before the transaction times out. The timeout would count against the
/// message (P103).
pub const ROLLBACK_WITHIN: Duration = Duration::from_secs(10);

/// The most messages that are remembered because their work was cut off. If there are more, other triggers have
/// probably taken the oldest ones.
pub const CUTS_KEPT_MAX: usize = 1_000;
