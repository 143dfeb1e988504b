//! The limits of the use of a database, each with its reason.

use std::time::Duration;

// The coordinator's calls.

/// The longest that one [`crate::Driver::call`] takes. The core asks again.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The time limit for reaching a database and logging in. It is below [`CALL_TIMEOUT`], so that an address that swallows packets
/// is told apart from a database that is slow.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The time limit of a statement in the database. The database has to give up before we do. Else a fence that nobody waits for
/// any more would go on there.
pub const STATEMENT_TIMEOUT: Duration = Duration::from_secs(9);

/// The time limit of a wait for a lock in the database, for the same reason. A fence waits for a commit in flight (P12), and
/// SQLite waits for another writer before it says BUSY (P15).
pub const LOCK_TIMEOUT: Duration = Duration::from_secs(8);

/// Branches that one scan reports, oldest first; later ones are reported once these have ended. PostgreSQL holds at most
/// `max_prepared_transactions` of them, rarely more than hundreds.
pub const SCAN_BRANCHES: usize = 10_000;

/// Marker rows that one statement deletes. A short statement holds its row locks and log records for a short time only.
pub const CLEAR_ROWS: u32 = 1_000;

/// Connections of the coordinator to one resource. They share their flushes (PostgreSQL commits in groups), and a fence that waits for
/// a lock holds one for up to [`LOCK_TIMEOUT`].
pub const SESSIONS_PER_RESOURCE: usize = 16;

/// A connection of the coordinator that nobody used for so long is closed: a busy hour must not hold the database's connections for
/// ever.
pub const SESSION_IDLE: Duration = Duration::from_secs(60);

// A client's work.

/// The time limit for connecting to a database.
pub const DATABASE_CONNECT_WITHIN: Duration = Duration::from_secs(5);

/// The time limit of a deciding COMMIT or a PREPARE. If a client does not report within 30 s, the coordinator fences its
/// transaction.
pub const DATABASE_COMMIT_WITHIN: Duration = Duration::from_secs(20);

/// Prepared statements kept for each connection: an application has a handful of statements for a queue.
pub const STATEMENTS_KEPT_MAX: usize = 64;

/// Different parameters of one statement: SQLite allows 32,766, PostgreSQL a few more.
pub const PARAMETERS_MAX: usize = 32_766;

/// If a database did not carry out a commit or a prepare, its branches are examined before they end, for this long.
pub const EXAMINED_AFTER_FAILURE: Duration = Duration::from_secs(600);

/// If a database answered within this time, its commit is expected to succeed, and the branch is not examined.
pub const DATABASE_HEARD_WITHIN: Duration = Duration::from_millis(100);

/// A client's idle connections to one resource: as many as PostgreSQL accepts by default. There are never more than transactions
/// that ran at the same time. If fewer were kept, the others would be made anew for each transaction.
pub const IDLE_CONNECTIONS_MAX: usize = 100;

/// A larger file is not read as a password file.
pub const PASSWORD_FILE_BYTES: u64 = 1 << 20;

const _: () = assert!(CONNECT_TIMEOUT.as_millis() < CALL_TIMEOUT.as_millis());
const _: () = assert!(LOCK_TIMEOUT.as_millis() < STATEMENT_TIMEOUT.as_millis());
const _: () = assert!(STATEMENT_TIMEOUT.as_millis() < CALL_TIMEOUT.as_millis());

/// A health check opens a new connection at this interval, so that a database which refuses logins shows within a minute.
pub const LOGIN_CHECKED_EVERY: Duration = Duration::from_secs(30);
