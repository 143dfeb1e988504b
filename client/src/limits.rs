//! The client's limits and timeouts, with the reason for each.

use std::time::Duration;

use handfast_protocol::limits::{BODY_BYTES_MAX, CHUNK_BYTES_MAX};

pub use handfast_db::limits::{
    DATABASE_COMMIT_WITHIN, DATABASE_CONNECT_WITHIN, DATABASE_HEARD_WITHIN, EXAMINED_AFTER_FAILURE,
    IDLE_CONNECTIONS_MAX, STATEMENTS_KEPT_MAX,
};
#[cfg(feature = "postgres")]
pub use handfast_db_postgres::limits::IDLE_CONNECTION_AGE_MAX;
#[cfg(feature = "sqlite")]
pub use handfast_db_sqlite::limits::{SQLITE_BUSY_TIMEOUT, SQLITE_COMMANDS_MAX, SQLITE_COMMIT_ATTEMPTS};

/// Maximum number of requests queued for the session task. Further callers wait.
pub const REQUESTS_QUEUED_MAX: usize = 4 << 10;

/// Maximum number of requests in flight. At this limit, a stalled server applies backpressure to the callers.
pub const REQUESTS_OPEN_MAX: usize = 64 << 10;

/// Maximum number of frames in one stream message. Bounds the latency that batching adds to the first request.
pub const FRAMES_PER_MESSAGE_MAX: usize = 512;

/// Approximate maximum size of one stream message; a larger frame is sent alone. Many such messages fit in the HTTP/2
/// window.
pub const MESSAGE_BYTES_MAX: usize = 512 << 10;

/// Maximum total size of one send, excluding staged bodies. Stays below gRPC's default limit of 4 MiB.
pub const SEND_BYTES_MAX: usize = 3 << 20;

/// Maximum number of messages queued for a sender, excluding the batch that it is assembling. Further callers wait.
pub const SENDER_MESSAGES_MAX: usize = 1_000;

/// Maximum number of requests in flight per sender: one being logged, and one on the network in each direction.
pub const SENDER_REQUESTS_MAX: usize = 3;

/// Approximate maximum number of messages in a sender's batch. A full batch fills one log entry.
pub const SENDER_REQUEST_MESSAGES: usize = 500;
pub const SENDER_REQUEST_BYTES: usize = 512 << 10;

/// Upper bound on a message's size in a frame, excluding its body and properties.
pub const MESSAGE_OVERHEAD_BYTES: usize = 512;

/// Maximum size of a response. The largest response is a page of peeked messages.
pub const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Maximum number of stream messages queued for the transport. Later requests are batched in the meantime.
pub const MESSAGES_IN_TRANSPORT: usize = 2;

/// Number of body chunks that a reader prefetches. 2 MiB is enough to saturate a fast link.
pub const READ_WINDOW: usize = 8;

/// A received body of at least this size gets a memory mapping of its own, which is released with the body. An allocator
/// may keep one freed body resident while it fills the next.
pub const MAPPED_BODY_BYTES_MIN: usize = 2 << 20;

/// Number of body chunks in flight if the server announces no staging window.
pub const STAGING_WINDOW_MIN: usize = 1;

/// The HTTP/2 stream window: eight chunks, so that a large body does not stall on each window update.
pub const HTTP2_STREAM_WINDOW_BYTES: u32 = 2 << 20;
pub const HTTP2_CONNECTION_WINDOW_BYTES: u32 = 4 << 20;

/// Maximum size of an HTTP/2 frame from the server. The default of 16 KiB splits one stream message into dozens of
/// writes, each of which wakes the reader.
pub const HTTP2_FRAME_BYTES: u32 = 64 << 10;

/// Timeout of one connection attempt. It covers the three seconds for which a follower waits for a leader.
pub const CONNECT_WITHIN: Duration = Duration::from_secs(5);

/// If the HTTP upgrade takes longer, the client also tries gRPC, because a proxy may have dropped the request.
pub const UPGRADED_WITHIN: Duration = Duration::from_secs(2);

/// The client waits so much longer for the upgrade once gRPC has answered. A follower that has waited for a leader
/// answers both at once, and only the upgraded connection has heartbeats.
pub const UPGRADE_PREFERRED_FOR: Duration = Duration::from_millis(250);

/// After the loss of a cluster's leader, requests wait this long for the next one. That covers two elections.
pub const FAILOVER_WITHIN: Duration = Duration::from_secs(3);

/// The delay between attempts to connect to one member during [`FAILOVER_WITHIN`].
pub const FAILOVER_PAUSE: Duration = Duration::from_millis(20);

/// The delay between later attempts at one member, while the first attempt at another one has not ended.
pub const MEMBER_PAUSE: Duration = Duration::from_millis(250);

/// How long a session with one member waits for the other addresses after a member that knows no leader has answered.
pub const OTHER_MEMBERS_AWAITED_FOR: Duration = Duration::from_secs(1);

/// Timeout for connecting to the leader that a follower has named. The client then keeps the relayed session.
pub const LEADER_CONNECT_WITHIN: Duration = Duration::from_secs(1);

/// The initial reconnect delay. It doubles after each failure, up to [`RECONNECT_PAUSE_MAX`].
pub const RECONNECT_PAUSE_MIN: Duration = Duration::from_millis(50);
pub const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(2);

/// The connection counts as lost when the server misses more than this many consecutive heartbeats.
pub const HEARTBEATS_MISSED_MAX: u32 = 2;

/// A connection with a cluster is checked this often per heartbeat, so that a loss is noticed on time and not early.
pub const CHECKS_PER_HEARTBEAT: u32 = 4;

/// Interval of the HTTP/2 pings that replace heartbeats over gRPC.
pub const PING_EVERY: Duration = Duration::from_secs(10);
pub const PING_ANSWERED_WITHIN: Duration = Duration::from_secs(10);

/// The default transaction timeout, equal to the server's.
pub const TRANSACTION_TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);

/// Waits for a database or for queue capacity stop this long before the transaction timeout, leaving time to roll back.
pub const WAITS_END_AHEAD: Duration = Duration::from_secs(1);

/// A transaction's work at its databases ends this long after its timeout, which the server has counted by then.
pub const CUT_OFF_GRACE: Duration = Duration::from_secs(1);

/// How long a commit polls for its outcome after a lost connection before it returns `Unknown`. Covers a server
/// restart.
pub const OUTCOME_ASKED_FOR: Duration = Duration::from_secs(15);

/// How long one outcome query waits on the server for a decision.
pub const OUTCOME_WAIT: Duration = Duration::from_secs(5);

/// Timeout of the commit request, after which the outcome is `Unknown`.
pub const COMMIT_ANSWERED_WITHIN: Duration = Duration::from_secs(60);

/// Maximum number of resources with pooled connections. Connections to further resources are closed after use.
pub const POOLED_RESOURCES_MAX: usize = 64;

/// Maximum number of pooled sessions with other queue managers. Beyond it, each transaction opens its own session.
pub const POOLED_QUEUE_MANAGERS_MAX: usize = 64;

/// Maximum number of database branches per transaction, equal to the coordinator's limit.
pub const BRANCHES_MAX: usize = 16;

/// A producer's initial retry delay. It doubles after each failure, up to [`PRODUCER_PAUSE_MAX`].
pub const PRODUCER_PAUSE_MIN: Duration = Duration::from_millis(20);
pub const PRODUCER_PAUSE_MAX: Duration = Duration::from_secs(2);

const _: () = assert!(CHUNK_BYTES_MAX < MESSAGE_BYTES_MAX && MESSAGE_BYTES_MAX < SEND_BYTES_MAX);
const _: () = assert!(SEND_BYTES_MAX + (64 << 10) < 4 << 20, "gRPC refuses larger messages by default");
const _: () = assert!(BODY_BYTES_MAX <= ANSWER_BYTES_MAX);

/// How long a request waits for its reply by default. It is half of a transaction's default timeout.
pub const REQUEST_WAIT_DEFAULT: Duration = Duration::from_secs(30);

/// The longest timeout that a server gives a branch of an external transaction manager.
pub const BRANCH_TIMEOUT_MAX: Duration = Duration::from_hours(24);

/// The longest that a test's fixture waits for a server, a crash or a drain, and the pause between its looks.
#[cfg(feature = "testing")]
pub(crate) const TEST_WAIT_MAX: Duration = Duration::from_secs(60);
#[cfg(feature = "testing")]
pub(crate) const TEST_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The most bytes that a fixture reads of a test route's answer.
#[cfg(feature = "testing")]
pub(crate) const TEST_ANSWER_BYTES_MAX: usize = 1 << 20;

/// The deliveries of one message after which a drain fails.
#[cfg(feature = "testing")]
pub(crate) const DRAIN_DELIVERIES_MAX: u32 = 100;

/// The most awaits of one method at which `check_participant` crashes, and the branches that it runs concurrently.
#[cfg(all(feature = "participant", feature = "testing"))]
pub(crate) const CHECKED_AWAITS_MAX: u32 = 100;

/// How often the check of a participant repeats its crashes inside of methods.
#[cfg(all(feature = "participant", feature = "testing"))]
pub(crate) const CHECKED_ROUNDS: u32 = 12;
#[cfg(all(feature = "participant", feature = "testing"))]
pub(crate) const CHECKED_BRANCHES_AT_ONCE: usize = 8;

/// The most branches that a participant remembers in memory, with those that have ended.
#[cfg(feature = "participant")]
pub(crate) const PARTICIPANT_BRANCHES_MAX: usize = 100_000;

/// The longest name of a branch or a coordinator at a participant, and the longest text of a coordinator.
#[cfg(feature = "participant")]
pub(crate) const PARTICIPANT_NAME_BYTES_MAX: usize = 200;
#[cfg(feature = "participant")]
pub(crate) const PARTICIPANT_TEXT_BYTES_MAX: usize = 1_024;

/// How long a participant keeps unprepared work by default.
#[cfg(feature = "participant")]
pub(crate) const PARTICIPANT_TIMEOUT_DEFAULT: Duration = Duration::from_secs(600);

/// The longest page of transactions or branches that a server returns.
pub const PAGE_MAX: u32 = 1_000;

/// A chain receives as many transactions ahead as its consumer works off in this time (C8).
pub const PREFETCH_COVERS: Duration = Duration::from_millis(50);

/// A transaction that was received ahead is not started after this time, well before the server would recall it.
pub const PREFETCH_STALE_AFTER: Duration = Duration::from_millis(250);

/// While receives ahead find no message, only every so many transactions try one.
pub const PREFETCH_PAUSE_MAX: usize = 64;

/// The wait of a worker's receive, which bounds the time to stop. A cancelled receive could lock a message.
pub(crate) const WORKER_WAIT: Duration = Duration::from_secs(1);
pub(crate) const WORKER_WAIT_UNTIL_EMPTY: Duration = Duration::from_millis(200);
/// It outlasts the wait of a delayed message (P190), so that the queue does not pass for empty.
pub(crate) const WORKER_WAIT_AFTER_DELAY: Duration = Duration::from_secs(5);

/// A worker's first pause in an outage. It doubles after each failure, up to [`WORKER_PAUSE_MAX`].
pub(crate) const WORKER_PAUSE_MIN: Duration = Duration::from_millis(100);
pub(crate) const WORKER_PAUSE_MAX: Duration = Duration::from_secs(5);

/// So many outages in a row end a worker that runs until its queues are empty.
pub(crate) const OUTAGES_UNTIL_EMPTY_MAX: u32 = 5;
/// So does a delayed message after this time without a success.
pub(crate) const DELAYED_UNTIL_EMPTY_MAX: Duration = Duration::from_secs(15);
/// So does a message that is held up for this time (Q75). It outlasts the time for which a message without a key holds
/// up its queue under the default limits.
pub(crate) const HELD_UP_UNTIL_EMPTY_MAX: Duration = Duration::from_mins(2);

/// A handler is cancelled this long after its transaction's timeout, which the server has counted by then.
pub(crate) const HANDLER_GRACE: Duration = Duration::from_secs(1);

/// The longest timeout that a server gives a transaction.
pub(crate) const HANDLER_TIMEOUT_MAX: Duration = Duration::from_hours(24);

/// Maximum number of tasks for one handler, as in the other clients.
pub(crate) const HANDLER_CONCURRENCY_MAX: usize = 1_000;

/// A group is sized for this much work, or a tenth of its timeout. It starts no call after three times as long.
pub(crate) const GROUP_WORK: Duration = Duration::from_millis(200);

/// After a failure, groups regain one call in this time, or in so many times the failed group's duration.
pub(crate) const GROUP_REGROWTH: Duration = Duration::from_secs(1);
pub(crate) const GROUP_REGROWTH_FACTOR: u32 = 20;

/// PostgreSQL's `lock_timeout` from a group's second call on.
pub(crate) const GROUP_LOCK_TIMEOUT: Duration = Duration::from_millis(100);

/// A group's further sends make their round trips.
pub(crate) const GROUP_IDS_PER_MESSAGE: u32 = 4;

/// How often a session with a token looks for a new one in its key file. A server accepts a token for a minute after
/// its expiry.
pub(crate) const TOKEN_READ_EVERY: Duration = Duration::from_secs(2);

/// How often a worker asks whether the transaction of a running handler can still commit.
pub(crate) const LOSS_CHECK_EVERY: Duration = Duration::from_secs(5);

/// A handler is cancelled if the server has left that question unanswered for this long.
pub(crate) const UNCONFIRMED_MAX: Duration = Duration::from_secs(20);

/// How often a worker looks for handlers that have outlasted a second timeout.
pub(crate) const OVERRUN_CHECK_EVERY: Duration = Duration::from_millis(500);

/// How long a consumer with `within` waits for an undecided transaction. By then the server has checked its marker, and
/// keeps the queue in order itself if that has failed (Q34).
pub(crate) const UNDECIDED_AWAITED_FOR: Duration = Duration::from_secs(20);
