//! The limits of a crash test, each with its reason.

use std::time::Duration;

/// Orders that are sent between two kills: as many as several workers finish within [`KILL_WITHIN`]. With more, many orders would
/// be left after the last kill and never meet one.
pub const ORDERS_A_KILL: u64 = 30;

/// The number of made-up orders that the database cannot take. They must become dead letters (P22).
pub const POISONS: u64 = 3;

/// Attempts for each message. The second comes a moment after the first, so a kill may fall between them.
pub const ATTEMPTS: u32 = 2;

/// The age of a journal: longer than a run takes.
pub const JOURNAL_AGE: Duration = Duration::from_hours(24);

/// The audit asks the coordinator again for so many of the last transactions whose outcome is known. The coordinator still
/// remembers them (P20).
pub const OUTCOMES_ASKED: usize = 1_000;

/// The longest time between the release of new orders and the kill.
pub const KILL_WITHIN: Duration = Duration::from_millis(150);

/// One in so many killed servers is killed again, within this time of its start.
pub const AGAIN_ONE_IN: u32 = 4;
pub const AGAIN_WITHIN: Duration = Duration::from_millis(120);

/// After so many kills in all, at least one has hit the server between a decision and its end. About every fourth kill of a server
/// does.
pub const KILLS_THAT_LEAVE_DOUBT: u32 = 50;

/// A server that was killed serves again within this (A14).
pub const STARTS_WITHIN: Duration = Duration::from_secs(60);

/// If there is no progress for so long, the run has failed.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// Transactions that are in doubt when the work is done must be decided within this time.
pub const SETTLE_WITHIN: Duration = Duration::from_secs(60);

/// Within this time a database must notice that a worker was killed, and release its locks (A16).
pub const LOCKS_GO_WITHIN: Duration = Duration::from_secs(5);

/// The pause between two looks at the progress.
pub const LOOK_EVERY: Duration = Duration::from_millis(10);

/// Messages of one page of a queue.
pub const PAGE: u32 = 1_000;

/// The time that a statement of the audit may wait for a database.
pub const DATABASE_WAIT: Duration = Duration::from_secs(30);
