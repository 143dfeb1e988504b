//! Limits of the durable state, each with its rationale. The leader's limits are in `leader/limits.rs`.

use std::time::Duration;

use handfast_protocol::limits::CHUNK_BYTES_MAX;

/// The maximum number of queues, including those being deleted: 100,000 plus the dead-letter queue. Each takes about
/// 750 bytes of memory, or 75 MB at this limit.
pub const QUEUES_MAX: usize = 100_001;

/// The largest body that is stored inline with its envelope. Reading a window of messages also reads their inline
/// bodies.
pub const INLINE_BODY_BYTES_MAX: usize = 64 << 10;

/// The largest body that a prepared branch keeps inline until its commit. Copying this much again is cheaper than
/// writing and deleting a separate record, plus the reader's second lookup.
pub const PREPARED_INLINE_BYTES_MAX: usize = 4 << 10;

/// An out-of-line body is split into parts of exactly this size, except for the last part. The body's length therefore
/// determines the keys of its parts, and it can be deleted without being read.
pub const BODY_PART_BYTES: usize = 256 << 10;

/// The maximum number of parts in one transaction's staged work (P26). The commit is a single write to the store, which
/// is built in memory.
pub const STAGE_PARTS_MAX: u32 = 64;

/// The most empty ranges tracked per queue. Each concurrent reader leaves about one. The queue's record stores all of
/// them, so this limit bounds what every log entry writes.
pub const EMPTY_RANGES_MAX: usize = 128;

/// The number of recently read messages that are cached for the commit of their receive. Normally fewer are locked at a
/// time. Each takes about 200 bytes.
pub const RECENT_MESSAGES_MAX: usize = 16_384;

/// The number of messages to read ahead when a commit misses the cache of recent messages: 4 MiB with the largest
/// inline bodies.
pub const READ_ALONG: usize = 64;

/// The number of order keys that are cached, and of the followers that are cached for each: about 5 MB at these limits.
pub const CACHED_KEYS_MAX: usize = 16_384;
pub const CACHED_FOLLOWERS_MAX: usize = 16;

/// The limits on one step of a purge or a delete. The step stops at this many messages, or once it has read the maximum
/// number of bytes.
pub const SWEEP_MESSAGES_MAX: u32 = 1_000;
pub const SWEEP_BYTES_MAX: u64 = 4 << 20;

/// The most messages that one step adds to their keys after an upgrade (Q71).
pub const INDEXED_MESSAGES_MAX: usize = 4_096;

/// Messages that a sweep reads at a time: 4 MiB with the largest inline bodies.
pub const SWEEP_CHUNK: usize = 64;

/// The most dead-letter groups (P31). Groups are mirrored in memory: 4 MB at this limit. Further dead letters share one
/// overflow group.
pub const GROUPS_MAX: usize = 10_000;

/// The length of the error prefix that distinguishes groups (P31).
pub const GROUP_ERROR_BYTES_MAX: usize = 200;

/// How many idempotency keys are retained, and for how long (Q20). All cluster members must evict the same keys.
pub const IDEMPOTENCY_KEYS_MAX: u64 = 1_000_000;
pub const IDEMPOTENCY_KEY_TTL: Duration = Duration::from_secs(86_400);

/// The most old keys that a send with a new idempotency key evicts. It is above one so that the number of keys can
/// shrink.
pub const IDEMPOTENCY_EVICTION_BATCH: usize = 4;

/// The maximum number of tracked producers. The least recently used is evicted first (P24). They are mirrored in
/// memory: 3 MB at this limit.
pub const PRODUCERS_MAX: usize = 10_000;

/// How many sequences have their results retained for retries: the largest window of in-flight sends (P24).
pub const PRODUCER_WINDOW: u64 = 1_000;

/// The first feature level with signing keys, the settings `require` and `recipient`, and their dead-letter reasons.
pub const PROTECTION_LEVEL: u16 = 12;

/// The first feature level with remotes for machines, transit queues, tracing and the setting `public`.
pub const MACHINES_LEVEL: u16 = 13;

/// The first feature level that records who has passed a message on, and keeps the copies for suspended subscriptions.
pub const ACTORS_LEVEL: u16 = 14;

/// The most message ids that an epoch skips at its start (P1). It is a quarter of those that its leader has, and the
/// skips of all epochs together use a quarter of those that apply makes.
pub const SKIPPED_IDS_MAX: u64 = (1 << 38) - 1;

/// The first feature level at which an epoch also skips ids that apply makes.
pub const SKIPPED_IDS_LEVEL: u16 = 13;

/// The total size of the bodies of a bundle for a machine. With its properties and the bundles before it, the bundle
/// fits into one envelope, which a router stores as one message.
pub const ROUTED_BODIES_BYTES_MAX: u64 = 60 << 20;

/// The first feature level with selectors in filters, delayed copies, transaction boundaries, and bodies in
/// acknowledgments.
pub const SELECTORS_LEVEL: u16 = 17;

/// The first feature level at which a topic's server tells a subscriber's server that it has ended the subscription.
pub const END_NOTICES_LEVEL: u16 = 19;

/// The first feature level at which the digest of an idempotent send leaves out the trace context.
pub const TRACE_CONTEXT_LEVEL: u16 = 19;

/// The feature level from which adopting a remote reports the subscriptions to its topics.
pub const ADOPTION_NOTICES_LEVEL: u16 = 22;

/// The feature level from which a subscription records that its remote may lack it.
pub const UNCONFIRMED_LEVEL: u16 = 23;

/// The first feature level with the audit log and the setting `audit`.
pub const AUDIT_LEVEL: u16 = 12;

/// The most subscriptions of one topic. All copies of a message are written in one log entry (Q23).
pub const TOPIC_SUBSCRIPTIONS_MAX: usize = 1_000;

/// The most subscriptions of all topics, and the total size of their filters. They are mirrored in memory: about 50 MB
/// at these limits.
pub const SUBSCRIPTIONS_MAX: usize = 100_000;
pub const FILTERS_BYTES_MAX: usize = 24 << 20;

/// How often the `LIKE` patterns of all subscriptions of a topic may read a header. A message meets all of them in one
/// step.
pub const TOPIC_PASSES_MAX: usize = 4_096;

/// The most filters of one subscription. A request to a remote carries all of them in one message.
pub const FILTERS_MAX: usize = 64;

/// How many topics a message may pass. This ends cycles over several servers, which none of them can see.
pub const TOPICS_PASSED_MAX: u8 = 8;

/// The largest body that each copy of a message stores itself. The copies of a larger one share it.
pub const COPIED_INLINE_BYTES_MAX: usize = 4 << 10;

/// The maximum number of remotes, enough for a head office and its branch offices. They are mirrored in memory.
pub const REMOTES_MAX: usize = 10_000;

/// The first feature level with return queues, remotes without an address, and the message key in the index by id.
pub const WAY_BACK_LEVEL: u16 = 11;

/// How many messages with the same id a lookup returns. The others are found when those have left.
pub const PLACES_PER_ID_MAX: usize = 16;

/// How many leaderships of one source a stream remembers. Only a source that was restored to an older state, or an
/// envelope that a router repeats (P95), refers to an old leadership.
pub const LEADERSHIPS_MAX: usize = 64;

/// How many refusals a stream retains after the source has recorded them, in case the source is restored to an older
/// state (P37).
pub const REFUSALS_RETAINED: usize = 1_000;

/// How many messages of one priority level may be forwarded beyond the last confirmed message.
pub const CLEARED_AHEAD: u64 = 10_000;

/// The maximum number of streams from other queue managers. They are mirrored in memory: about 20 MB at this limit.
pub const STREAMS_MAX: usize = 100_000;

/// The first feature level with delivery options, acknowledgments, replies, temporary queues and topics.
pub const ACKNOWLEDGMENTS_LEVEL: u16 = 11;

const _: () = assert!(PREPARED_INLINE_BYTES_MAX <= INLINE_BODY_BYTES_MAX);
const _: () = assert!(INLINE_BODY_BYTES_MAX <= BODY_PART_BYTES);
const _: () = assert!(BODY_PART_BYTES <= CHUNK_BYTES_MAX);
const _: () = assert!(SWEEP_CHUNK <= SWEEP_MESSAGES_MAX as usize);

/// The conditions of a subscription to a remote's topic. With their names, they must fit into the headers of a message.
pub const REMOTE_FILTERS_BYTES_MAX: usize = 24 << 10;

/// The first feature level with ordered replays, and with counts of replayed messages.
pub const ORDERED_REPLAYS_LEVEL: u16 = 31;

/// The number of the latest replayed messages that are counted (Q63). It is part of the stored format.
pub const REPLAYED_KEPT: u64 = 10_000_000;

/// After how many bytes a command places no further waiting sends (P210). All members must have the same value.
pub const PLACED_BYTES_MAX: usize = 1 << 20;

/// The first feature level with outboxes, whose dead letters are also indexed by the ids of their rows.
pub const OUTBOX_LEVEL: u16 = 32;

/// The first feature level at which keys count in every queue, and sends wait for the transactions that they follow.
pub const ORDER_LEVEL: u16 = 33;

/// The first feature level at which a producer can end its stream (Q88).
pub const PRODUCER_END_LEVEL: u16 = 34;

/// The first feature level at which the stored refusal of a delivery quotes the name in its suggested command.
pub const QUOTED_REFUSALS_LEVEL: u16 = 34;

/// The first feature level with the command `AwaitSchema`.
pub const SCHEMA_WAITS_LEVEL: u16 = 34;

/// The first feature level at which an acknowledgment for a closed or deleted queue is dead-lettered.
pub const KEPT_ACKNOWLEDGMENTS_LEVEL: u16 = 34;

/// The first feature level at which a scheduled message keeps the date that its sender gave.
pub const DUE_DATES_LEVEL: u16 = 34;

/// The first feature level with default journals (Q77), and with the ids of received messages (Q78).
pub const DEFAULT_JOURNALS_LEVEL: u16 = 34;

/// The inline bytes that one commit moves to default journals, because it is a single write that is built in memory.
/// Its further messages are not kept. All members must have the same value.
pub const JOURNALED_AT_ONCE_BYTES_MAX: u64 = 64 << 20;

/// The size of the ring with the ids of messages (Q78), which is part of the stored format. A record takes 90 bytes in
/// the store, up to 9 for each further receive, and 17 for each send, or 29 for that of an outbox row.
pub const RECEIPTS_KEPT: u64 = if cfg!(test) { 4 } else { 1_000_000 };
pub const IDS_PER_RECEIPT_MAX: usize = 16;

/// The first feature level at which messages name their senders, and those of lost commits are held (Q79).
pub const ORPHANS_LEVEL: u16 = 34;

/// The first feature level with tombstones and notices (Q92, P231).
pub const TOMBSTONES_LEVEL: u16 = 35;

/// The first feature level that remembers the rows which triggers have sent (O12).
pub const SENT_ROWS_LEVEL: u16 = 35;

/// The first feature level at which a batch is a sender of its own (Q93).
pub const BATCH_SENDERS_LEVEL: u16 = 36;

/// The first feature level at which an orphan leaves for a remote that has accepted its notice (P231).
pub const FORWARDED_ORPHANS_LEVEL: u16 = 36;

/// The first feature level at which a savepoint undoes sends (P250).
pub const SEND_ROWS_LEVEL: u16 = 37;

/// The number of tombstones, and of sent rows, which is part of the stored format. Each takes about 170 bytes in the store.
pub const RING_SLOTS: u64 = if cfg!(test) { 4 } else { 1_000_000 };

/// It keeps the body of a notice below 1 KiB. All members must have the same value.
pub const IDS_PER_NOTICE_MAX: usize = 42;

/// The first sends that a replay reads to find the one that a changed send replaces (Q90). It is part of the stored format.
pub const VERSIONS_SEARCHED_MAX: usize = 64;
