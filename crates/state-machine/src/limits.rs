//! The limits of the state machine, each with its reason.

use std::time::Duration;

/// The highest feature level whose commands this binary can apply (P31). A new command, or a new meaning of an existing
/// one, takes the next level. The cluster's level is part of the state, and no command above it is proposed. A binary
/// with a lower level stops rather than misinterpret the data.
pub const FEATURE_LEVEL: u16 = 12;

/// The first wire versions in which a destination knows the key of a message, and the other properties that P88 guards.
/// The second is also the first with fetches.
pub const KEYS_VERSION: u32 = 8;
pub const WAY_BACK_VERSION: u32 = 10;

/// The size at which a log entry is sealed; a single larger command gets an entry of its own. Writing 1 MiB takes a few
/// milliseconds, which amortizes an fsync without noticeably delaying the next entry.
pub const BATCH_BYTES: usize = 1 << 20;

/// The largest buffer that is preallocated for an entry: a full entry plus the command that filled it.
pub const ENTRY_CAPACITY_MAX: usize = BATCH_BYTES + (64 << 10);

/// The maximum number of log entries that are proposed and not yet applied. Further commands accumulate in the next
/// entry, so a slow disk results in larger entries rather than more entries.
pub const ENTRIES_IN_FLIGHT_MAX: usize = 8;

/// How long a command that no client waits for may be delayed to share an fsync with other commands. This covers the
/// client's next transaction or several express sends, and adds little latency for a waiting receiver.
pub const LINGER: Duration = Duration::from_millis(2);

/// The transaction ids of an epoch start at a random number up to this value (P1). Two epochs are very unlikely to
/// overlap, and 18 quintillion ids remain above it.
pub const ID_START_MAX: u64 = (1 << 48) - 1;

/// Far above the size of this crate's own records. It limits the allocation that a corrupt length can cause.
pub const RECORD_BYTES_MAX: usize = 64 << 10;

/// The number of received messages that are listed for one transaction. An operator would not look up more by hand.
pub const MESSAGES_NAMED_MAX: usize = 10;

/// The number of coordinators and queue managers that may ever attach. All are mirrored in memory. This is enough for a
/// head office with its branch offices; more would indicate forged ids.
pub const ATTACHMENTS_MAX: usize = 10_000;

/// The number of recently returned bodies that a user's session may read: a page of peeked messages, or the batches
/// that the session can have open, with at most 48 such bodies each.
pub const BODIES_SHOWN_MAX: usize = 4_096;

/// The size at which a page of subscriptions ends. With the longest names, it stays below gRPC's default limit.
pub const SUBSCRIPTIONS_PAGE_BYTES: usize = 512 << 10;

/// The most copies of a topic's messages that linger. More of them are worth an fsync of their own.
pub const LINGERING_COPIES_MAX: usize = 64;

/// The number of branches in one page of a response to a coordinator or an operator.
pub const FOREIGN_PAGE_MAX: usize = 1_000;

/// The queues, and the transactions, that are listed for one connection. An operator would not read more.
pub const ACTIVITY_LISTED_MAX: usize = 20;

/// The size of the messages that are read for one page of held messages.
pub const HELD_PAGE_BYTES: u64 = 4 << 20;
