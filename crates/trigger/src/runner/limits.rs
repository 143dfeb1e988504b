//! The limits of the trigger runner, each with its reason.

use std::time::Duration;

use handfast_protocol::limits::{CHUNK_BYTES_MAX, EXTENSION_BYTES_MAX, PREFETCH_MAX};

/// The maximum number of workers. Each holds a transaction and a database connection, and PostgreSQL allows 100
/// connections by default.
pub const WORKERS_MAX: u16 = 64;

/// The longest wait of a receive that begins its transaction. It cannot be cancelled, so a worker that is stopped waits
/// for the response. With `--until-empty`, the worker then checks whether the queue is empty.
pub const RECEIVE_WAIT: Duration = Duration::from_millis(500);

/// A worker is idle if its last receive took longer than this. It then waits for messages up to [`IDLE_WAIT`] at a time.
pub const IDLE_AFTER: Duration = Duration::from_millis(100);
pub const IDLE_WAIT: Duration = Duration::from_secs(20);

/// The longest wait of one attempt to become the exclusive reader, while there is another one.
pub const EXCLUSIVE_WAIT: Duration = Duration::from_secs(5);

/// The exponential backoff between retries while the server or the database is unavailable.
pub const PAUSE_MIN: Duration = Duration::from_millis(50);
pub const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Interval of the progress lines if standard error is no terminal.
pub const PROGRESS_EVERY: Duration = Duration::from_secs(10);

/// Extra transaction time, beyond the statements: for reading large bodies, connecting, and committing or
/// classifying a failure.
pub const END_WITHIN: Duration = Duration::from_secs(50);

/// Work at an unresponsive database is abandoned this long before the transaction times out, because a timeout would
/// count against the message (P103).
pub const ROLLBACK_WITHIN: Duration = Duration::from_secs(10);

/// The maximum number of interrupted messages to remember. Beyond it, other triggers have probably taken the oldest
/// ones.
pub const INTERRUPTIONS_MAX: usize = 1_000;

/// The circuit breaker trips when this many messages have failed alike, and alerts after as many failed tries.
pub const ALIKE: usize = 5;

/// The first pause of a tripped breaker, which doubles with each round, and the later messages that a round tries.
pub const ROUND_PAUSE_MIN: Duration = Duration::from_secs(1);
pub const PROBES_PER_ROUND: usize = 4;

/// A probe must follow a failure within this time. Otherwise its success may only mean that the destination recovered.
pub const EVIDENCE_LASTS: Duration = Duration::from_secs(5);

/// The pages of 100 messages that are searched for a probe, such as a message of another key.
pub const PROBE_PAGES_MAX: usize = 100;

/// The messages whose failures the breaker remembers, with about 100 bytes each.
pub const HISTORIES_MAX: usize = 100_000;

/// The failures since the last success that are compared, and the length of their causes. They fit into a checkpoint.
pub const STREAK_MAX: usize = 100;
pub const CAUSE_BYTES_MAX: usize = 64;

/// A longer `Retry-After` is cut to this, so that one wrong header does not stop a queue for days.
pub const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);

/// A pausing trigger repeats its report to the server, and its alert in the log, at these intervals.
pub const REPORT_EVERY: Duration = Duration::from_secs(1);
pub const ALERT_EVERY: Duration = Duration::from_secs(60);

/// The maximum number of messages to remember from failed batches. Every worker can fail with a full one.
pub const SUSPECTS_MAX: usize = 2 * WORKERS_MAX as usize * crate::limits::BATCH_MAX as usize;

/// Batches are sized so that their statements take this long at most. That bounds how long they hold locks, and a
/// commit adds less than 1% to it.
pub const BATCH_TIME: Duration = Duration::from_millis(500);

/// The statements of a batch are cancelled after this time. The message that was running is then tried alone.
pub const BATCH_WITHIN: Duration = Duration::from_secs(4);

/// The statements of a single message in a delegated transaction are cancelled after this time, and run again with the
/// trigger's whole timeout. The server rolls a delegated transaction back after 30 s.
pub const DELEGATED_WITHIN: Duration = Duration::from_secs(25);

/// After a conflict, batches stay small for this multiple of the time that it cost, up to the maximum. PostgreSQL needs a
/// second to detect a deadlock.
pub const HOLD_FACTOR: u32 = 10;
pub const HOLD_MAX: Duration = Duration::from_secs(10);

/// A trigger without batches mentions them if this many messages are waiting: a second of work, at best.
pub const LONG_BACKLOG: u64 = 1_000;

/// The messages of one send request take up to this many bytes, plus one message. The client allows 3 MiB.
pub const SEND_BYTES: usize = 2 << 20;

/// The memory that all workers together may use for the responses to receives, and for bodies that are read separately.
/// A body also has up to three copies on its way to the database and back to the server.
pub const RESPONSES_BYTES_MAX: usize = 12 << 20;
pub const BODIES_BYTES_MAX: usize = 8 << 20;

/// The largest response to a receive, and the most that one message adds to it: a body of one chunk, and its headers.
pub const RESPONSE_BYTES_MAX: usize = (3 << 20) + INLINE_BYTES_MAX;
pub const INLINE_BYTES_MAX: usize = CHUNK_BYTES_MAX + EXTENSION_BYTES_MAX;

/// The memory for one message apart from its content, and for each statement and each value that it is bound to.
pub const MESSAGE_OVERHEAD_BYTES: usize = 1 << 10;
pub const VALUE_OVERHEAD_BYTES: usize = 128;

/// A trigger with very many statements and values takes smaller batches, so that their overhead stays below this.
pub const BATCH_OVERHEAD_BYTES_MAX: usize = 8 << 20;

/// A worker returns its messages if there is no memory for their bodies within this time, well before its transaction
/// would time out.
pub const MEMORY_WAIT: Duration = Duration::from_secs(10);

/// The commits of one worker that the queues have yet to confirm. In a chain, that takes up to 10 ms.
pub const COMPLETING_MAX: usize = 256;

/// The most transactions that share a round trip to the database. The other half of a chain is prepared meanwhile.
pub const PIPELINED_MAX: usize = PREFETCH_MAX / 2;

/// The largest batch that shares a round trip with other transactions.
pub const PIPELINED_BATCH_MAX: usize = 128;

/// Their statements are cancelled after this time, so that a slow one does not delay the sends of its predecessors (C9).
pub const PIPELINE_WITHIN: Duration = Duration::from_millis(250);
