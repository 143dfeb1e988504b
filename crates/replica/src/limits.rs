//! Every bound of this crate, with its reason.

use std::time::Duration;

use handfast_wal::limits::{CACHE_BYTES_DEFAULT, PENDING_BYTES_MAX};

/// The largest payload. A branch is staged in entries of about 1 MiB (P26) and the default message limit is 4 MiB: twice
/// that leaves room for an envelope, and stays far below a log segment of 64 MiB.
pub const PAYLOAD_BYTES_MAX: usize = 8 << 20;

/// Log above the last flush mark at which the shell begins to flush its store: half of the hard
/// limit, so that proposals go on while the flush runs (P30).
pub const UNFLUSHED_BYTES_FLUSH: u64 = 64 << 20;

/// Log above the last flush mark at which proposals are refused (P30): it bounds what a restart has
/// to apply again.
pub const UNFLUSHED_BYTES_MAX: u64 = 128 << 20;

/// Memory of the log: its latest entries, those that are being written, and those that wait to be written.
pub const LOG_MEMORY_BYTES_MAX: usize = CACHE_BYTES_DEFAULT + 2 * PENDING_BYTES_MAX as usize;

/// Proposals that wait for the Raft core; one more waits in `propose`. Far above the few hundred
/// that are in flight in normal work, so that only an overload feels it.
pub(crate) const PROPOSALS_QUEUED_MAX: u64 = 4096;

/// Proposals merged into one append. As many as can be queued: a batch is one fdatasync.
pub(crate) const APPEND_ENTRIES_MAX: u64 = PROPOSALS_QUEUED_MAX;

/// Notifications (append done, apply done, tick) that wait for the Raft core.
pub(crate) const NOTIFICATIONS_QUEUED_MAX: u64 = 4096;

/// Commands (apply, build snapshot) that wait for the state machine. A slow state machine stops the
/// Raft core here, and the core stops the proposals.
pub(crate) const APPLIES_QUEUED_MAX: u64 = 64;

/// Entries handed to the state machine in one call: amortises the round trip to its thread.
pub(crate) const APPLY_ENTRIES_MAX: usize = 1024;

/// Payload bytes handed to the state machine in one call: one of its batches stays a few MiB even
/// when the entries are large (a single larger entry goes alone).
pub(crate) const APPLY_BYTES_MAX: usize = 4 << 20;

/// Bytes read from the log at once: what apply and replay hold in memory beside the log's cache.
pub(crate) const READ_BYTES_MAX: usize = 4 << 20;

/// A record of ours without its payload (log id, vote, membership): bounds what decoding may take
/// from bytes that lie about a length. A membership of a thousand members fits.
pub(crate) const RECORD_BYTES_MAX: usize = 64 << 10;

/// Largest Raft index a stored record may name. The log's index is one higher, and both must have
/// room to be incremented.
pub(crate) const RAFT_INDEX_MAX: u64 = u64::MAX - 2;

/// The Raft core ticks at 13/64 of this interval. A single voter sends no heartbeats, so for it this only decides how often
/// the idle core wakes up.
pub(crate) const HEARTBEAT_INTERVAL_MS: u64 = 500;

/// Election timeouts. A single voter does not wait for them: `start` elects at once.
pub(crate) const ELECTION_TIMEOUT_MIN_MS: u64 = 1500;
pub(crate) const ELECTION_TIMEOUT_MAX_MS: u64 = 3000;

const _: () = assert!(UNFLUSHED_BYTES_FLUSH < UNFLUSHED_BYTES_MAX);
const _: () = assert!(PAYLOAD_BYTES_MAX as u64 <= UNFLUSHED_BYTES_FLUSH);
const _: () = assert!(2 * HEARTBEAT_INTERVAL_MS < ELECTION_TIMEOUT_MIN_MS);
const _: () = assert!(ELECTION_TIMEOUT_MIN_MS < ELECTION_TIMEOUT_MAX_MS);

/// A larger append is left to the log's thread: it was gathered from several proposals, and more are coming. Three messages
/// of a kilobyte fit.
pub(crate) const INLINE_BYTES_MAX: usize = 4 << 10;

/// If syncs usually take longer than this, the thread that serves does not wait for them. It is several times the duration
/// of a sync on a solid-state disk.
pub(crate) const INLINE_LATENCY_MAX: Duration = Duration::from_millis(2);

/// The usual duration of a sync is the mean of about this many syncs. One sync in a hundred takes tens of times as long as
/// the others.
pub(crate) const INLINE_LATENCY_SAMPLES: u32 = 16;

/// After the disk was slow, this many appends are left to the log's thread.
pub(crate) const INLINE_BACKOFF_APPENDS: u32 = 1_000;
