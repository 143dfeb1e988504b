//! The limits of the state machine, each with its reason.

use std::time::Duration;

/// The highest feature level whose commands this binary can apply (P31). A new command, or a new meaning of an existing
/// one, takes the next level. The cluster's level is part of the state, and no command above it is proposed. A binary
/// with a lower level stops rather than misinterpret the data.
pub const FEATURE_LEVEL: u16 = 37;

/// This many logged locks stay well below [`RECORD_BYTES_MAX`].
pub const LOCKS_PER_RECORD: usize = 1_000;

/// A smaller step of a clock, such as a leap second, is followed at once and raises no alert.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);

/// In the long run, such steps may amount to one part in this many of the elapsed time.
pub const CLOCK_DRIFT: u32 = 100;

/// The time that an operator has to correct a single server's clock. A pause of a virtual machine looks the same as a
/// jump, so an unattended server must follow in the end (P108).
pub const CLOCK_JUMP_HELD_FOR: Duration = Duration::from_secs(3600);

/// A member uses its own clock while that is this close to the majority's (P107).
pub const CLOCKS_AGREE_WITHIN: Duration = Duration::from_secs(1);

/// The log's time slows down only for a clock that is at most this far behind, which limits what a wrong clock costs.
pub const CLOCK_SLEWED_MAX: Duration = Duration::from_secs(3600);

/// Beyond this many repairs the oldest two are merged, which makes the dates between them less precise.
pub const CALENDAR_GAPS_MAX: usize = 32;

/// The size of a sealed envelope. With the largest header it fits into one frame between machines, and into one body.
pub const ENVELOPE_BYTES_MAX: usize = (64 << 20) - (64 << 10);

/// The size of an answer, which may have a refusal with the longest text for each bundle of a delivery.
pub const ANSWER_BYTES_MAX: usize = 2 << 20;

/// The number of answers and reports for one machine that are stored even if there is no room for deliveries.
pub const EXEMPT_ANSWERS_MAX: u64 = 10_000;

/// The number of messages of one envelope that are traced. Their ids are in its header.
pub const TRACED_MAX: usize = 1_000;

/// The size of the envelopes that wait to be decrypted, and the number of unapplied entries, above which a machine asks
/// the hop before it to wait. Envelopes arrive as events, which the core thread cannot leave in their channel.
pub const OPENING_BYTES_MAX: usize = 64 << 20;
pub const ENTRIES_FOR_ENVELOPES_MAX: usize = 64;

/// The number of refused pipelines that are remembered per connection. The sender abandons one at its refusal.
pub const REFUSED_PIPELINES_MAX: usize = 1_024;

/// The number of stored envelopes that one step looks at.
pub const ENVELOPES_PER_STEP: usize = 256;

/// The delay between a change of the directory and the next look at routes, which so covers many documents; and the
/// interval at which the connections to next hops are asked for again.
pub const REROUTE_DELAY: Duration = Duration::from_millis(50);
pub const REROUTE_INTERVAL: Duration = Duration::from_secs(30);

/// While routes do not change, envelopes without a next hop are read at this interval, so that their hops stay wanted.
pub const REREAD_INTERVAL: Duration = Duration::from_secs(4 * 60);
const _: () =
    assert!(REREAD_INTERVAL.as_secs() + REROUTE_INTERVAL.as_secs() < handfast_directory::limits::IDLE_FOR.as_secs());

/// How long `remote test` waits for a machine. A next hop that is silent counts as down by then.
pub const TEST_WITHIN: Duration = Duration::from_secs(12);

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

/// The same for the conclusion of a transaction that has a successor in its chain, with which it can share an fsync (C9).
pub const CHAIN_LINGER: Duration = Duration::from_millis(10);

/// The transaction ids of an epoch start at a random number up to this value (P1). Two epochs are very unlikely to
/// overlap, and 18 quintillion ids remain above it.
pub const ID_START_MAX: u64 = (1 << 48) - 1;

/// The number of committed branches that are remembered for each attached coordinator, and for all external transaction
/// managers together (P116). No coordinator has more unfinished transactions. Each takes about 170 bytes in the store.
pub const COMMITTED_BRANCHES_KEPT: u64 = handfast_coordinator::limits::OPEN_TRANSACTIONS_MAX as u64;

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

/// How long a request waits at most for commits that have not reached the queues or a database (P187).
pub const RECENT_COMMITS_AWAITED_FOR: Duration = Duration::from_secs(5);

/// The most copies of a topic's messages that linger. More of them are worth an fsync of their own.
pub const LINGERING_COPIES_MAX: usize = 64;

/// How long audit records are kept: a year, and time for the review of that year.
pub const AUDIT_KEPT_FOR: Duration = Duration::from_secs(400 * 24 * 60 * 60);

/// The number of audit records of changes that are kept, and that of refusals (S21). A record takes about 100 bytes.
pub const AUDIT_CHANGES_MAX: u64 = 1_000_000;
pub const AUDIT_REFUSALS_MAX: u64 = 100_000;

/// The number of outdated records that one new record deletes, which bounds the work of its command.
pub const AUDIT_DELETES_MAX: usize = 16;

/// The length at which a text in an audit record is cut. It holds all settings of a queue, with old and new values.
pub const AUDIT_TEXT_BYTES_MAX: usize = 8 << 10;

/// A page of the audit log ends with this number of records, with this size, or when this number of records has been
/// examined, which takes the core's thread some 20 ms.
pub const AUDIT_PAGE_MAX: u32 = 1_000;
pub const AUDIT_PAGE_BYTES: usize = 1 << 20;
pub const AUDIT_EXAMINED_MAX: usize = 5_000;

/// For this time after a refusal, its repetitions raise the count of its record (S21).
pub const REFUSAL_WINDOW: Duration = Duration::from_secs(60);

/// How long repetitions of a refusal are only counted in memory, so that a flood costs one fsync in this time.
pub const REPETITIONS_LINGER: Duration = Duration::from_secs(1);

/// The number of different refusals that are counted at a time. Further ones are counted for their user alone.
pub const REFUSALS_COUNTED_MAX: usize = 10_000;

/// The number of refusal records in flight, so that they take a small part of an entry.
pub const REFUSALS_IN_FLIGHT_MAX: usize = 100;

/// The number of branches in one page of a response to a coordinator or an operator.
pub const FOREIGN_PAGE_MAX: usize = 1_000;

/// The queues, and the transactions, that are listed for one connection. An operator would not read more.
pub const ACTIVITY_LISTED_MAX: usize = 20;

/// The size of the messages that are read for one page of held messages.
pub const HELD_PAGE_BYTES: u64 = 4 << 20;

/// The first level that records the credentials that are removed (S48, S49).
pub const REVOCATIONS_LEVEL: u16 = 34;

/// A consumer is near its timeout once it has used this much of the time from its receive to its deadline. Until then,
/// it may be running a long job.
pub const NEAR_TIMEOUT_PERCENT: u128 = 75;

/// Clients without timeouts, such as JMS, ask for the maximum of a day, which says nothing about their work. A consumer
/// with more time than this counts as near its timeout from the start, so that a hang is reported.
pub const NO_TIMEOUT_ABOVE: Duration = Duration::from_hours(23);

/// The rows of each outbox that are remembered as sent (O5). Each takes about 60 bytes in the store, and no memory.
pub const OUTBOX_ROWS_KEPT: u64 = 1_000_000;

/// The repeated rows that the leader remembers for one trigger (O12). Beyond that, a batch waits for another verification.
pub const EQUAL_ROWS_MAX: usize = 100_000;
