//! The coordinator's limits, each with its rationale (G7).

use std::time::Duration;

/// Transactions that have not ended, active and in doubt together: about 100 MB of memory at the worst.
pub const OPEN_TRANSACTIONS_MAX: usize = 100_000;

/// The most resources in one transaction. Each resource adds a call to the commit's critical path.
pub const BRANCHES_MAX: usize = 16;

/// Registered resources: each is scanned for as long as it is registered.
pub const RESOURCES_MAX: usize = 1_000;

/// Branches in flight at a resource that names no bound of its own. A resource that falls silent can pin down so many.
pub const IN_FLIGHT_MAX: u32 = 10_000;

/// Slots that are left to others (P9): branches of a former leadership that still wait for the sweep, and people who prepare by
/// hand. A resource with few slots keeps half of them.
pub const SLOTS_RESERVED: u32 = 4;

/// Requests that wait for a slot of one resource (P9).
pub const WAITING_ENLISTS_MAX: usize = 10_000;

/// Requests that wait for the outcome of one transaction: its client, tools, an operator.
pub const WAITING_FOR_ONE_MAX: usize = 64;

/// Calls to one resource at a time. Each may hold a connection to a database.
pub const CALLS_MAX: usize = 32;

/// The timeout of an active transaction that asks for none (D6).
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);

/// The longest timeout of an active transaction (D6): its locks are held for so long.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 60 * 60);

/// The time that a client has between `go` and its report. After that the database is asked (P12). To ask too early costs a
/// client its transaction. To ask late costs only the wait.
pub const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The longest time that the answer to a commit waits for services to acknowledge phase two (P19).
pub const PHASE_TWO_ANSWER_MAX: Duration = Duration::from_secs(10);

/// The longest time that a question for an outcome may wait.
pub const OUTCOME_WAIT_MAX: Duration = Duration::from_secs(60);

/// The wait before a failed call is made again, by the number of failures; the last value holds from then on. It is short enough
/// that a person can wait until a restarted database is noticed.
pub const BACKOFF: [Duration; 6] = [
    Duration::from_millis(100),
    Duration::from_millis(200),
    Duration::from_millis(500),
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(5),
];

/// The interval at which a persistent error is logged again.
pub const NOTE_REPEAT_INTERVAL: Duration = Duration::from_secs(600);

/// The interval at which each resource is scanned for orphaned branches (P8).
pub const SCAN_PERIOD: Duration = Duration::from_secs(2);

/// How long a branch must be visible before the sweep acts on it (P8). A client's PREPARE and commit request may still
/// be in flight, or a backend may still be running a statement of a disconnected client.
pub const SWEEP_AGE: Duration = Duration::from_secs(5);

/// Branches that one scan looks at; the rest is seen when these are gone.
pub const SCANNED_BRANCHES_MAX: usize = 10_000;

/// The interval at which marker rows of ended transactions are cleared (P14). A row stays at least for this long. That is longer
/// than a question for it can run in a database after it was given up.
pub const MARKERS_PERIOD: Duration = Duration::from_secs(30);

/// Outcomes are remembered for this long, but at most [`OUTCOMES_KEPT_MAX`] of them (P20).
pub const OUTCOMES_KEPT_FOR: Duration = Duration::from_secs(24 * 60 * 60);

/// See [`OUTCOMES_KEPT_FOR`]. About 150 bytes each in the store, none in memory.
pub const OUTCOMES_KEPT_MAX: u64 = 1_000_000;

/// Transactions of the present epoch for which memory knows whether they have an outcome, with one bit each. They are far more
/// than are open at a time.
pub const OUTCOMES_MARKED: u64 = 1 << 17;

/// Outcomes that one command forgets: a log entry that is applied within a few milliseconds.
pub const OUTCOMES_FORGOTTEN_AT_ONCE_MAX: usize = 1_000;

/// The interval at which the coordinator looks for outcomes to forget. While more are due, one command follows another.
pub const FORGETTING_PERIOD: Duration = Duration::from_secs(1);

/// Reasons of rollbacks that left no record, kept in memory for clients that ask late. A rollback that the application asked for
/// needs none.
pub const REASONS_KEPT_MAX: usize = 10_000;

/// Transactions in one answer.
pub const LISTED_MAX: usize = 1_000;

/// The text of an address or a schema in a stored record.
pub const TEXT_BYTES_MAX: usize = 4 << 10;

/// The largest record or command that is decoded: [`BRANCHES_MAX`] branches with names of 48 bytes, or a resource's texts.
pub const RECORD_BYTES_MAX: usize = 16 << 10;

const _: () = assert!(BRANCHES_MAX * 64 < RECORD_BYTES_MAX);
const _: () = assert!(2 * TEXT_BYTES_MAX + 1024 < RECORD_BYTES_MAX);
const _: () = assert!(SLOTS_RESERVED < IN_FLIGHT_MAX);
const _: () = assert!(SCAN_PERIOD.as_millis() < SWEEP_AGE.as_millis(), "an old branch is seen more than once");
const _: () = assert!(TIMEOUT_DEFAULT.as_millis() <= TIMEOUT_MAX.as_millis());

/// How long an outage of any resource excuses the timeout of a transaction that has joined no resource (P103). During
/// this period, a slow message can block its queue.
pub const OUTAGE_GRACE_PERIOD: Duration = Duration::from_hours(1);
