//! Timeouts and limits that apply to all databases, each with its reason.

use std::time::Duration;

/// A database's own time limits end this long after the transaction's timeout, so that the client ends it first, with a
/// better error (P243).
pub const DATABASE_LIMIT_GRACE: Duration = Duration::from_secs(2);

// Limits for the coordinator.

/// The timeout of one [`crate::Driver::call`]. The coordinator retries afterwards.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout for connecting and logging in. It is below [`CALL_TIMEOUT`] so that an address that drops packets can be
/// distinguished from a slow database.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The statement timeout set in the database. It must expire before the call does, or an abandoned fence would keep
/// running there.
pub const STATEMENT_TIMEOUT: Duration = Duration::from_secs(9);

/// The lock timeout set in the database, for the same reason. A fence waits for a commit in flight (P12), and SQLite
/// waits for another writer before it returns BUSY (P15).
pub const LOCK_TIMEOUT: Duration = Duration::from_secs(8);

/// Branches that one scan reports, oldest first; later ones are reported once these have ended. PostgreSQL holds at most
/// `max_prepared_transactions` of them, rarely more than hundreds.
pub const SCAN_BRANCHES: usize = 10_000;

/// Marker rows that one statement deletes. A short statement holds its row locks and log records for a short time only.
pub const CLEAR_ROWS: u32 = 1_000;

/// Connections of the coordinator to one resource. They share their flushes (PostgreSQL commits in groups), and a fence that waits for
/// a lock holds one for up to [`LOCK_TIMEOUT`].
pub const SESSIONS_PER_RESOURCE: usize = 16;

/// The coordinator closes a connection after this idle time, so that a load peak does not hold database connections
/// forever.
pub const SESSION_IDLE: Duration = Duration::from_secs(60);

// Limits for clients.

/// The time limit for connecting to a database.
pub const DATABASE_CONNECT_WITHIN: Duration = Duration::from_secs(5);

/// The timeout of a deciding COMMIT or a PREPARE. If a client does not report the result within 30 s, the coordinator
/// fences its transaction.
pub const DATABASE_COMMIT_WITHIN: Duration = Duration::from_secs(20);

/// The size of each connection's prepared statement cache. An application typically has a few statements per queue.
pub const STATEMENTS_KEPT_MAX: usize = 64;

/// No further statement joins a pipeline that has this many bytes of values on their way to the database. It bounds the
/// memory for their copies.
pub const PIPELINE_BYTES_MAX: usize = 256 << 10;

/// The maximum number of distinct parameters in a statement. SQLite allows 32,766, and PostgreSQL allows more.
pub const PARAMETERS_MAX: usize = 32_766;

/// After a commit or prepare fails at a database, its branches get an extra pre-commit check for this long.
pub const EXAMINED_AFTER_FAILURE: Duration = Duration::from_secs(600);

/// The pre-commit check is skipped if the database has responded within this time.
pub const DATABASE_HEARD_WITHIN: Duration = Duration::from_millis(100);

/// The maximum number of idle connections from a client to one resource; equal to PostgreSQL's default connection
/// limit. The pool never exceeds the peak number of concurrent transactions, and a lower limit would force the surplus
/// transactions to reconnect every time.
pub const IDLE_CONNECTIONS_MAX: usize = 100;

/// A larger file is not read as a password file.
pub const PASSWORD_FILE_BYTES: u64 = 1 << 20;

const _: () = assert!(CONNECT_TIMEOUT.as_millis() < CALL_TIMEOUT.as_millis());
const _: () = assert!(LOCK_TIMEOUT.as_millis() < STATEMENT_TIMEOUT.as_millis());
const _: () = assert!(STATEMENT_TIMEOUT.as_millis() < CALL_TIMEOUT.as_millis());

/// A health check opens a new connection at this interval, so that a database which refuses logins shows within a minute.
pub const LOGIN_CHECKED_EVERY: Duration = Duration::from_secs(30);

/// The connections that a process reuses although they have sent a statement beyond [`PIPELINE_BYTES_MAX`].
pub const LARGE_BUFFERS_MAX: usize = 2;

/// How long a client reuses a connection whose user a secret file has chosen. That user may since have been replaced,
/// and have lost its privileges (S42).
pub const FILED_USER_AGE_MAX: Duration = Duration::from_secs(30);
