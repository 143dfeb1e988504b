//! The coordinator's limits, each with its rationale (G7).

use std::time::Duration;

/// The maximum number of unfinished transactions, active or in doubt. They use at most about 100 MB of memory.
pub const OPEN_TRANSACTIONS_MAX: usize = 100_000;

/// The maximum number of resources in one transaction. Each resource adds a call to the commit's critical path.
pub const BRANCHES_MAX: usize = 16;

/// The maximum number of registered resources. Each is scanned periodically.
pub const RESOURCES_MAX: usize = 1_000;

/// The maximum number of in-flight branches at a resource that reports no limit of its own. An unresponsive resource
/// can block this many.
pub const IN_FLIGHT_MAX: u32 = 10_000;

/// Prepared-transaction slots that the coordinator leaves free (P9), for branches of an earlier leadership that await
/// the sweep and for manually prepared transactions. A resource with few slots reserves half of them.
pub const SLOTS_RESERVED: u32 = 4;

/// The maximum number of enlist requests that wait for a slot at one resource (P9).
pub const WAITING_ENLISTS_MAX: usize = 10_000;

/// The maximum number of requests that wait for one transaction's outcome, from its client, tools and operators.
pub const WAITING_FOR_ONE_MAX: usize = 64;

/// The maximum number of tokens of one transaction. Each dependent adds its time and its failures to those of the
/// owner.
pub const TOKENS_MAX: usize = 16;

/// The maximum number of concurrent calls to one resource. Each may hold a database connection.
pub const CALLS_MAX: usize = 32;

/// The default timeout of an active transaction (D6).
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);

/// The maximum timeout of an active transaction (D6), which bounds how long it holds its locks.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// How long a client has between `go` and its report, before the coordinator queries the database (P12). Querying too
/// early aborts the client's transaction, while querying late only delays the outcome.
pub const SILENCE_MAX: Duration = Duration::from_secs(30);

/// How long a transaction may wait behind the head of its chain (C8). Clients give it back after a quarter of this.
pub const RECALL_AFTER: Duration = Duration::from_secs(1);

/// The maximum number of early markers at one resource. One check covers them all, with about 1 MB of SQL.
pub const EARLY_MARKERS_MAX: usize = 10_000;

/// The pause before the coordinator checks a marker by itself (P127). It doubles up to [`CHECK_PAUSE_MAX`].
pub const CHECK_PAUSE_MIN: Duration = Duration::from_millis(10);

/// The longest pause between two checks of a marker that stays open.
pub const CHECK_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The number of checks after whose failure a prepare fails. The first may have used a connection from before a restart
/// of the database.
pub const PREPARE_CHECKS_MAX: u32 = 2;

/// How long a client waits for the outcome while its database's transaction is open.
pub const OPEN_AWAITED_FOR: Duration = Duration::from_secs(2);

/// How long the rollback of a prepared early marker waits for the client's blame (P127).
pub const BLAME_AWAITED_FOR: Duration = Duration::from_secs(1);

/// How long the response to a commit waits at most for services to acknowledge phase two (P19).
pub const PHASE_TWO_ANSWER_MAX: Duration = Duration::from_secs(10);

/// How long a commit at a service waits for databases and participants that have not failed (P200). The rest of
/// [`PHASE_TWO_ANSWER_MAX`] is for the service.
pub const ROWS_AWAITED_FOR: Duration = Duration::from_secs(5);

/// The maximum time that an outcome query may wait.
pub const OUTCOME_WAIT_MAX: Duration = Duration::from_secs(60);

/// The delay before a failed call is retried, by number of failures. The last value repeats, and is short enough for an
/// operator to wait until a restarted database is detected.
pub const BACKOFF: [Duration; 6] = [
    Duration::from_millis(100),
    Duration::from_millis(200),
    Duration::from_millis(500),
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(5),
];

/// How long an application may keep its database's transaction open, after its prepare or its rollback, without a warning.
pub const OPEN_NOTED_AFTER: Duration = Duration::from_secs(50);

/// The interval at which a persistent error is logged again.
pub const NOTE_REPEAT_INTERVAL: Duration = Duration::from_secs(600);

/// The interval at which each resource is scanned for orphaned branches (P8).
pub const SCAN_PERIOD: Duration = Duration::from_secs(2);

/// How long a branch must be visible before the sweep acts on it (P8). A client's PREPARE and commit request may still
/// be in flight, or a backend may still be running a statement of a disconnected client.
pub const SWEEP_AGE: Duration = Duration::from_secs(5);

/// The maximum number of branches that one scan examines. Later scans find the rest once these are resolved.
pub const SCANNED_BRANCHES_MAX: usize = 10_000;

/// The interval at which the marker rows of finished transactions are deleted (P14), and the minimum lifetime of a row.
/// It is longer than an abandoned marker query can keep running in a database.
pub const MARKERS_PERIOD: Duration = Duration::from_secs(30);

/// The first feature level that records the commits of each database (P111).
pub const HISTORY_LEVEL: u16 = 14;

/// The first feature level that records missing tables (P145), and the commits that have survived a loss (P148).
pub const REPAIR_LEVEL: u16 = 24;

/// The ranges of surviving commits in one loss, which must fit a record. Concurrent consumers cause a few at each end.
pub const KEPT_RANGES_MAX: usize = 512;

/// The feature level from which a loss has rows in its database (P163), and a commit at a copy is logged (P160).
pub const COPIES_LEVEL: u16 = 27;

/// The first feature level that records a restore and the verdicts after it (P164).
pub const VERDICT_LEVEL: u16 = 29;

/// The first feature level that counts the messages of each commit, and keeps a loss after its confirmation (P180).
pub const COUNTS_LEVEL: u16 = 31;

/// The first feature level that logs a forced commit whose marker row is absent (P220).
pub const FORCED_LEVEL: u16 = 34;

/// The first feature level at which a new address sends a cleartext password only to a local or verified host (S47).
pub const VERIFIED_PASSWORDS_LEVEL: u16 = 34;

/// The messages of a transaction that has received from more queues are not counted, because they must fit a record.
pub const COUNTED_QUEUES_MAX: usize = 256;

/// How long after its delegation a transaction with a heuristic outcome is taken to have been decided. The record does
/// not say, and a replay searches the journals for that time.
pub const DECIDED_WITHIN: Duration = Duration::from_mins(1);

/// The commits that a verdict reads at once. The number divides [`COMMITS_KEPT`].
pub const COMPARED_AT_ONCE: u64 = COMMITS_KEPT / 16;

/// How far the clock of an earlier incarnation may have been ahead of ours.
pub const CLOCKS_APART_MAX: Duration = Duration::from_hours(365 * 24);

/// How long a session waits for the lookup of its first commit (P160).
pub const LOOKUP_WITHIN: Duration = Duration::from_secs(2);

/// So many consecutive prepares without a marker suggest that their clients use a copy (P161).
pub const ABSENT_MARKERS_SUSPECTED: u32 = 3;

/// So many consecutive commits that P124 does not find are reported as a client at a copy (P160).
pub const MISSED_COMMITS_REPORTED: u32 = 5;

/// How long a resource reports a copy after the last sign of it. Workers retry sooner (P161).
pub const COPY_REPORTED_FOR: Duration = Duration::from_secs(30);

/// The size of the ring of each database's commits, which is part of the stored format. Each takes about 80 bytes in
/// the store, and no memory. A loss of older commits is reported with its time span, but they are not counted.
pub const COMMITS_KEPT: u64 = if cfg!(test) { 16 } else { 1_000_000 };

/// The maximum number of commit histories that are kept for removed or replaced resources, which may be added again.
pub const HISTORIES_UNREGISTERED_MAX: usize = 16;

/// The maximum number of queues that the report of a loss names.
pub const SOURCES_KEPT_MAX: usize = 32;

/// The interval at which each database's commits are verified (P111). An idle database is only read.
pub const VERIFY_PERIOD: Duration = Duration::from_secs(2);

/// The number of marker rows that one statement verifies, unless fewer are waiting or the backlog is large.
pub const VERIFIED_AT_ONCE: u64 = if cfg!(test) { 1 } else { 999 };

/// A statement verifies one part in this many of a large backlog, so that slow writes do not limit the rate.
pub const BACKLOG_PARTS: u64 = 8;

/// The maximum number of marker rows that one statement verifies, which keeps its SQL below 1 MB.
pub const VERIFIED_AT_ONCE_MAX: u64 = 10 * VERIFIED_AT_ONCE;

/// The keys of one read of send rows (P251), with those of their marker rows. Oracle takes 1,000 in a list.
pub const ROWS_READ_AT_ONCE: u32 = 1_000;

/// The pause before missing marker rows are looked for again. A restore creates a table before it fills it.
pub const RECHECK_AFTER: Duration = Duration::from_secs(1);

/// How long the verification may fail before that is the resource's problem.
pub const UNVERIFIED_REPORTED_AFTER: Duration = Duration::from_secs(40);

/// The retention period of outcomes. At most [`OUTCOMES_KEPT_MAX`] are retained (P20).
pub const OUTCOMES_KEPT_FOR: Duration = Duration::from_secs(24 * 60 * 60);

/// The maximum number of retained outcomes; see [`OUTCOMES_KEPT_FOR`]. Each takes about 150 bytes in the store, and no
/// memory.
pub const OUTCOMES_KEPT_MAX: u64 = 1_000_000;

/// The size of the in-memory bitmap that records which recent transactions of this epoch have an outcome. It far
/// exceeds the number of transactions that are typically open at once.
pub const OUTCOMES_MARKED: u64 = 1 << 17;

/// The maximum number of outcomes that one command expires, so that it is applied within a few milliseconds.
pub const OUTCOMES_FORGOTTEN_AT_ONCE_MAX: usize = 1_000;

/// The interval at which the coordinator checks for expired outcomes. While more are due, commands follow without a
/// pause.
pub const FORGETTING_PERIOD: Duration = Duration::from_secs(1);

/// The maximum number of cached reasons for unlogged rollbacks, for clients that ask later. A rollback that the
/// application requested needs no entry.
pub const REASONS_KEPT_MAX: usize = 10_000;

/// The number of unlogged rollbacks that an epoch is assumed not to exceed (P115). Beyond it, an operator resolves the
/// epoch's orphaned branches. The random start of a lost epoch falls into this span once in 65,536 times.
pub const UNLOGGED_IDS_MAX: u64 = 1 << 32;

/// How long the response to a rollback waits at most for other queue managers to count it (P117).
pub const ABORT_ANSWER_MAX: Duration = Duration::from_secs(2);

/// The maximum number of transactions that the description of a resource's problem names.
pub const NAMED_MAX: usize = 5;

/// The maximum number of transactions in one response.
pub const LISTED_MAX: usize = 1_000;

/// The maximum length of an address or a schema name in a stored record.
pub const TEXT_BYTES_MAX: usize = 4 << 10;

/// The limit for the schema of an ODBC resource, which can contain a dialect file.
pub const ODBC_SCHEMA_BYTES_MAX: usize = 10 << 10;

/// The maximum size of a decoded record or command. It fits [`BRANCHES_MAX`] branches with 48-byte names, or a
/// resource's address and schema.
pub const RECORD_BYTES_MAX: usize = 16 << 10;

const _: () = assert!(BRANCHES_MAX * 64 + COUNTED_QUEUES_MAX * 10 < RECORD_BYTES_MAX);
const _: () = assert!(TEXT_BYTES_MAX + ODBC_SCHEMA_BYTES_MAX + 1024 < RECORD_BYTES_MAX);
const _: () = assert!(SLOTS_RESERVED < IN_FLIGHT_MAX);
const _: () = assert!(SCAN_PERIOD.as_millis() < SWEEP_AGE.as_millis(), "an old branch is seen more than once");
const _: () = assert!(TIMEOUT_DEFAULT.as_millis() <= TIMEOUT_MAX.as_millis());

/// How long an outage of any resource excuses the timeout of a transaction that has joined no resource (P103). During
/// this period, a slow message can block its queue.
pub const OUTAGE_GRACE_PERIOD: Duration = Duration::from_hours(1);
