//! The limits for PostgreSQL, each with its reason.

use std::time::Duration;

use handfast_db::limits::CALL_TIMEOUT;

/// The interval at which a server uses the session that keeps copies of the server away (P3).
pub const LOCK_HEARTBEAT: Duration = Duration::from_secs(2);

/// A server that finds such a session looks at it again at this interval, for up to [`LOCK_HOLDER_WAIT`]: several beats, within a
/// call.
pub const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(100);
pub const LOCK_HOLDER_WAIT: Duration = Duration::from_secs(5);

/// The interval between checks for lock waits. Only work that has timed out before is monitored.
pub const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Idle connections are closed after this time, because firewalls drop inactive connections.
pub const IDLE_CONNECTION_AGE_MAX: Duration = Duration::from_secs(300);

/// The capacity of the query cache, which is cleared when full. A statement normally has few combinations of value
/// types.
pub const CACHED_QUERIES_MAX: usize = 1_000;

/// The search for the types of a statement's parameters ends after this many refusals. Each is a round trip, and a line in the
/// database's log.
pub const TYPINGS_TRIED_MAX: usize = 1_000;

/// The maximum number of parameters, such as a function's arguments, that one step of the type search changes.
pub const RETYPED_AT_ONCE_MAX: usize = 32;

/// PostgreSQL's limit for the dimensions of an array.
pub const ARRAY_DIMENSIONS_MAX: usize = 6;

const _: () = assert!(LOCK_HEARTBEAT.as_millis() * 2 < LOCK_HOLDER_WAIT.as_millis());
const _: () = assert!(LOCK_HOLDER_WAIT.as_millis() < CALL_TIMEOUT.as_millis());

/// The most statements of one round trip. It bounds the memory for statements with few values, and covers a batch of
/// 1,000 messages with two statements each.
pub const PIPELINE_STATEMENTS_MAX: usize = 2_048;

/// The same for statements that have a `Sync` each. After a failure, each of them leaves an error in the database's
/// log.
pub const SYNCED_STATEMENTS_MAX: usize = 128;

/// PostgreSQL holds back its responses until a `Sync`, so a pipeline that times out does not show which statement was
/// slow. For this long after a cancellation, each statement of a batch has its own `Sync`.
pub const SYNCED_AFTER_CANCEL: Duration = Duration::from_secs(60);

/// A pipeline lets the driver write after this many statements, so that PostgreSQL works while the rest is encoded.
pub const STATEMENTS_PER_WRITE: usize = 64;

/// Fewer bytes of an unfinished pipeline are not written yet, so that a short transaction takes one system call.
pub const WRITE_BYTES_MIN: usize = 2 << 10;

/// No further bytes are taken from the driver while this many wait for the socket.
pub const WRITE_BYTES_MAX: usize = 64 << 10;

/// PostgreSQL ignores a cancellation that arrives between two statements, so that of a pipeline is repeated.
pub const CANCEL_REPEATED_AFTER: Duration = Duration::from_millis(100);

/// After the database has ended the session of the server's lock, so many logins look for a drop, this far apart.
pub const DROP_CHECKS: u32 = 8;
pub const DROP_CHECK_PAUSE: Duration = Duration::from_millis(250);

/// The rounds of the check for a pooler that shares sessions. If a busy pool assigns its sessions at random, each round
/// passes with a probability of at most 4/27.
pub const POOLER_ROUNDS: usize = 8;

/// How long that check waits for its further logins, and for the session of one. Together they are well within a call.
pub const POOLER_LOGIN_WAIT: Duration = Duration::from_secs(3);
pub const POOLER_SESSION_WAIT: Duration = Duration::from_secs(1);

/// The most sessions of such a pooler in which the server looks for its locks at once.
pub const POOLER_SESSIONS_MAX: i64 = 32;

/// A commit that has waited this long for a synchronous standby is reported.
pub const STANDBY_WAIT_MAX: Duration = Duration::from_secs(3);

/// A transaction on a connection of Handfast's own may be idle for its time left, and this much longer (P243). A
/// delegated one can outlast its timeout by as much (P11).
pub const IDLE_GRACE: Duration = Duration::from_secs(30);
