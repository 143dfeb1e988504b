//! The bounds of the durable state, each with its reason. The manager's own are in `manager/limits.rs`.

use std::time::Duration;

use handfast_protocol::limits::CHUNK_BYTES_MAX;

/// Queues of one queue manager, with those that are being deleted: a hundred thousand beside the dead-letter queue. Each
/// costs about 750 bytes of memory: 75 MB at this limit.
pub const QUEUES_MAX: usize = 100_001;

/// The largest body that rests inline, beside its envelope: a read of a window of messages reads these bodies too.
pub const INLINE_BODY_BYTES_MAX: usize = 64 << 10;

/// The largest body that a prepared branch keeps inline until its commit. Copying this much once more costs less than a
/// record of its own, its removal, and the reader's second look-up.
pub const PREPARED_INLINE_BYTES_MAX: usize = 4 << 10;

/// A body that rests apart is cut into parts of exactly this size; only the last one may be shorter. So its length tells
/// the keys of its parts, and it is removed without being read.
pub const BODY_PART_BYTES: usize = 256 << 10;

/// Parts of one transaction's staged work (P26). Its commit is one write to the store, which is held in memory.
pub const STAGE_PARTS_MAX: u32 = 64;

/// Stretches of taken messages above the heads of one queue that are remembered. Concurrent readers leave about one each;
/// the queue's record holds them all, so that this bounds what every log entry writes.
pub const EMPTY_RANGES_MAX: usize = 128;

/// Recently read messages that are kept in memory for the commit of their receive. Normally fewer are locked at a time.
/// Each takes about 200 bytes.
pub const RECENT_MESSAGES_MAX: usize = 16_384;

/// Messages that are read together if a commit receives one that is not among the recent ones: 4 MiB with the largest
/// inline bodies.
pub const READ_ALONG: usize = 64;

/// One step of a purge or a delete: at most so many messages, and no further message once so many bytes were read.
pub const SWEEP_MESSAGES_MAX: u32 = 1_000;
pub const SWEEP_BYTES_MAX: u64 = 4 << 20;

/// Messages that a sweep reads at a time: with the largest inline bodies 4 MiB.
pub const SWEEP_CHUNK: usize = 64;

/// Groups of dead letters (P31). They are mirrored in memory: 4 MB at this limit. Letters beyond it share one group.
pub const GROUPS_MAX: usize = 10_000;

/// The begin of an error text that tells groups apart (P31).
pub const GROUP_ERROR_BYTES_MAX: usize = 200;

/// The ids of senders' own that are remembered, and for how long (Q20). All members have to forget the same (P65).
pub const IDEMPOTENCY_KEYS_MAX: u64 = 1_000_000;
pub const IDEMPOTENCY_KEY_TTL: Duration = Duration::from_secs(86_400);

/// Old ids that one send under a new id removes: more than one, so that their number falls.
pub const IDEMPOTENCY_EVICTION_BATCH: usize = 4;

/// Producers that are remembered; the least recently used goes first (P24). They are mirrored in memory: 3 MB at this limit.
pub const PRODUCERS_MAX: usize = 10_000;

/// The sequences whose results are kept for a repetition: the largest window of sends in flight (P24).
pub const PRODUCER_WINDOW: u64 = 1_000;

/// Remotes of one queue manager: a head office with its branches. They are mirrored in memory.
pub const REMOTES_MAX: usize = 10_000;

/// Leaderships of one source that a stream remembers. Only a source that was set back ever asks for an old one.
pub const LEADERSHIPS_MAX: usize = 64;

/// Refusals of a stream that are kept after its source has written them down, for a source that was set back (P37).
pub const REFUSALS_RETAINED: usize = 1_000;

/// Messages of one band that may leave beyond the last one that was confirmed.
pub const CLEARED_AHEAD: u64 = 10_000;

/// Streams from other queue managers, mirrored in memory: about 20 MB at this limit.
pub const STREAMS_MAX: usize = 100_000;

const _: () = assert!(PREPARED_INLINE_BYTES_MAX <= INLINE_BODY_BYTES_MAX);
const _: () = assert!(INLINE_BODY_BYTES_MAX <= BODY_PART_BYTES);
const _: () = assert!(BODY_PART_BYTES <= CHUNK_BYTES_MAX);
const _: () = assert!(SWEEP_CHUNK <= SWEEP_MESSAGES_MAX as usize);
