//! The bounds of a benchmark, each with its reason.

use std::time::Duration;

/// Logical clients of one run. A session of the server takes no more requests at a time; others would only wait in the
/// client.
pub const CONCURRENCY_MAX: u16 = 4096;

/// Unanswered messages of one producer: as many as a `Sender` of the client holds.
pub const WINDOW_MAX: u16 = 1_000;

/// A run is a few seconds to a few minutes; an hour shows a trend.
pub const SECONDS_MAX: u16 = 3600;

/// Bytes that all logical clients together have under way. One round of the disk's measurement writes as many.
pub const BYTES_UNDER_WAY_MAX: usize = 256 << 20;

/// The time before anything counts. Meanwhile connections are made, caches fill, and the log reaches its usual rate.
pub const WARM_UP: Duration = Duration::from_secs(1);

/// Size of the file that the disk's limit is measured on: that of a log segment. A full file is written again from its
/// start.
pub const LIMIT_FILE_BYTES: usize = 64 << 20;

/// The most bytes that one write call of the disk's measurement passes.
pub const LIMIT_WRITE_BYTES_MAX: usize = 1 << 20;

/// The longest measurement of the disk's limit. Its rate is steady sooner than a server's.
pub const LIMIT_SPAN_MAX: Duration = Duration::from_secs(5);

/// Messages that are sent before a run, for each of its seconds: more than one client machine receives. A faster run
/// ends early, and its `seconds` show it.
pub const RECEIVED_A_SECOND: u64 = 40_000;

/// The same for transactions with a database.
pub const PAIRED_A_SECOND: u64 = 10_000;

/// The same for PostgreSQL that takes messages from a table: more than it can take.
pub const RIVAL_TAKES_A_SECOND: u64 = 20_000;

/// Database connections that a comparison leaves free for others.
pub const RIVAL_CONNECTIONS_SPARED: usize = 8;

/// The most rounds of a comparison. Its figures are medians of the rounds.
pub const COMPARISONS_MAX: u16 = 99;

/// The most messages that are sent before a run, and their bytes. They fit on a small disk beside the log.
pub const LAID_IN_MAX: u64 = 4_000_000;
pub const LAID_IN_BYTES_MAX: u64 = 4 << 30;

/// The most messages of one transaction that fills a queue before a run, and their bytes.
pub const BATCH_MESSAGES: usize = 500;
pub const BATCH_BYTES_MAX: usize = 512 << 10;

/// Such transactions under way at a time. While one is flushed to the disk, the next are on the wire.
pub const BATCHES_UNDER_WAY: usize = 8;

/// Size of the random text that bodies are cut from. It exceeds a processor's caches, and no two bodies under way are
/// alike. It is a power of two.
pub const NOISE_BYTES: usize = 8 << 20;

/// Balances that a pair's update chooses from.
pub const ACCOUNTS: u64 = 10_000;

/// The smallest body that holds a pair's order as JSON.
pub const ORDER_BYTES_MIN: usize = 64;

/// The longest wait until a resource is ready, or has no open transaction of the run and can be removed.
pub const CLEARING_WITHIN: Duration = Duration::from_secs(10);
pub const CLEARING_PAUSE: Duration = Duration::from_millis(100);

/// The longest latency that is recorded. A longer one counts as this.
pub const LATENCY_MAX: Duration = Duration::from_secs(600);

/// The interval at which a terminal shows the progress.
pub const DISPLAY_EVERY: Duration = Duration::from_millis(200);

/// The longest wait for a message at a remote. A run in which it is over ends.
pub const ARRIVES_WITHIN: Duration = Duration::from_secs(30);

/// The age of a journal. No run takes so long.
pub const JOURNAL_AGE: Duration = Duration::from_hours(24);
