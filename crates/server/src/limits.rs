//! The limits and timeouts of the server, each with its reason.

use std::time::Duration;

pub use handfast_alerts::limits::{HELD_REPORTED_AFTER, STORED_REPORTED_PERCENT};
use handfast_coordinator::limits::{CALLS_MAX, RESOURCES_MAX};
use handfast_state_machine::limits::ENTRIES_IN_FLIGHT_MAX;

/// The polling interval while startup waits for the first epoch, which begins one or two fsyncs after the replica
/// becomes the leader.
pub const EPOCH_LOOK: Duration = Duration::from_millis(1);

/// How long adding or testing a healthy resource waits for the coordinator to attach it, which takes a few commits.
pub const ATTACH_WITHIN: Duration = Duration::from_secs(2);

/// The polling interval during that wait.
pub const ATTACH_POLL: Duration = Duration::from_millis(5);

/// How long one request waits for the final report of a loss, and how often it looks.
pub const LOSS_WAIT: Duration = Duration::from_secs(10);
pub const LOSS_POLL: Duration = Duration::from_millis(100);

/// A coordinator looks so often for losses that its queue managers have not heard of, and sends so many ids at once.
pub const LOSS_REPORTED_EVERY: Duration = Duration::from_millis(500);
pub const LOST_IDS_AT_ONCE: usize = 4096;
/// A queue manager looks this much further back than the age of a loss, which covers the request's delay.
pub const LOSS_AGE_MARGIN: Duration = Duration::from_secs(60);

/// The commits of one kind that the report of a loss names.
pub const LOST_COMMITS_LISTED_MAX: usize = 100;

/// The missing messages that it names: at most 2 MB of the response.
pub const MISSING_NAMED_MAX: u64 = 5_000;

/// The orphans that the report of a loss lists.
pub const ORPHANS_LISTED_MAX: usize = 1000;

/// After a move of Handfast's tables, their old names work for this long. A chain recalls its transactions sooner (C8).
pub const OLD_NAMES_KEPT_FOR: Duration = Duration::from_secs(2);

/// How long startup waits for the registered resources. A slower resource must not delay clients that do not need it.
pub const RESOURCE_STARTUP_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the server waits for the core thread's error. When that thread fails, dependent tasks may be seen to end
/// first.
pub const CORE_ENDED_WITHIN: Duration = Duration::from_millis(200);

/// Up to this many processors, sessions run on the core thread. With separate threads, a message would pass through
/// more threads than can run at once, counting its client's.
pub const SHARED_CORE_PROCESSORS_MAX: usize = 2;

/// The flow-control window of a session, in units. A request holds one unit until its response is sent, or more if the
/// response may be large. When the window is exhausted, the server stops reading from the session. This bounds the
/// memory used by a client that does not read its responses.
pub const SESSION_UNITS_MAX: usize = 16 << 10;

/// The number of open receives that fill a session's window. Each response may be 64 KiB, though most receives are
/// waiting.
pub const RECEIVES_OPEN_MAX: usize = 4096;

/// The number of batch receives of 3 MiB that would fill a session's window, with the same bytes per unit as single
/// receives. Beyond half of the window, batches are limited to the size of a single receive.
pub const BATCHES_OPEN_MAX: usize = 85;

/// The number of body parts that a session can read concurrently: 32 MiB in total.
pub const BODY_PARTS_OPEN_MAX: usize = 128;

/// The number of lists that a session can read concurrently. Each takes up to 4 MiB including its messages; only a list
/// of tens of thousands of queues is larger.
pub const LISTS_OPEN_MAX: usize = 8;

/// The maximum number of responses in one wire message, and the target size of that message in bytes.
pub const RESPONSES_PER_MESSAGE: usize = 256;
pub const RESPONSE_BYTES_TARGET: usize = 1 << 20;

/// The total size, in KiB, of the messages in all open requests: what a fast disk writes in a quarter of a second.
/// Until a message is durable, memory holds up to four copies: as received, in its entry, in the log record and in the
/// log's batch. At the limit, the server applies backpressure by not reading from sending sessions.
pub const REQUESTED_KIB_MAX: usize = 32 << 10;

/// The number of fetches that a source keeps open at a remote, and so of fetched deliveries in flight: 4 MiB.
pub const FETCHES_OPEN: usize = 8;

/// The timeout for connecting to a remote, and separately for its response to the attach.
pub const REMOTE_CONNECT_WITHIN: Duration = Duration::from_secs(10);

/// The interval of health checks. With two attempts of 10 s each, a resource that hangs is reported within half a minute.
pub const HEALTH_CHECK_EVERY: Duration = Duration::from_secs(5);

/// The interval at which a follower tries each resource and remote (P81). Each attempt is a login.
pub const STANDBY_CHECK_EVERY: Duration = Duration::from_secs(60);

/// A successful check shows for this long that a member can use a resource: until the next one should have ended.
pub const CHECK_COUNTS_FOR: Duration = Duration::from_secs(8);

/// A leader hands over when another member has been able to use more resources for this long. After an outage for all,
/// the leader may notice the end 15 s later than a follower: one call's timeout and one interval of health checks.
pub const HANDOVER_AFTER: Duration = Duration::from_secs(17);

/// For this long after such a handover, the member is not chosen as a successor, and does not choose the same one.
pub const HANDOVER_HELD_FOR: Duration = Duration::from_secs(300);

/// The time after which the log repeats that a resource or a remote is still unavailable.
pub const OUTAGE_LOGGED_EVERY: Duration = Duration::from_secs(600);

/// The number of consumers past [`HELD_REPORTED_AFTER`] that one health check examines.
pub const HOLDERS_LOGGED_MAX: usize = 256;

const _: () = assert!(MESSAGE_BYTES_MAX < REQUESTED_KIB_MAX << 10, "one request of large bodies always fits");
const _: () = assert!(RECEIVES_OPEN_MAX <= SESSION_UNITS_MAX, "a request takes one unit at least");

/// The number of events that the core thread handles before it proposes and responds. This bounds the latency of the
/// first event.
pub const EVENTS_PER_ROUND: usize = 1024;

/// The number of client requests that the core thread handles in the same round. A small number keeps the pipeline
/// full: while the log writes the first requests, the core validates the next ones, and clients with a response send
/// more.
pub const REQUESTS_PER_ROUND: usize = 128;

/// The capacity of each of the core thread's two input channels, for requests and for events. When a channel is full,
/// sessions wait, and so do their clients.
pub const CORE_INPUTS_MAX: usize = 4 * EVENTS_PER_ROUND;

/// Above this many proposed but unapplied entries, the core thread accepts no requests. This happens when the disk is
/// slow or the log waits for a store flush. Entries that accumulate meanwhile are 1 MiB each.
pub const ENTRIES_AHEAD_MAX: usize = 2 * ENTRIES_IN_FLIGHT_MAX;

/// The capacity of the channel from the core thread to the replica. It covers [`ENTRIES_AHEAD_MAX`], the entries of one
/// more request (16 MiB at most) and leftovers of earlier leaderships, with a wide margin.
pub const PROPOSALS_MAX: usize = 512;

/// The number of concurrent calls to resources: the coordinator's limit for the maximum number of resources. After a
/// change of leadership, calls of the old leader may still be open, and new calls then wait.
pub const CALLS_IN_FLIGHT_MAX: usize = RESOURCES_MAX * (CALLS_MAX + 3);

/// The number of pending read barriers: one per resource and one for held responses, plus those left over from earlier
/// epochs.
pub const BARRIERS_MAX: usize = 8 * (RESOURCES_MAX + 1);

/// The size of one wire message, which holds all frames that its sender had pending. Bodies larger than a chunk arrive
/// in parts, so this leaves space for a send of many small messages.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// The HTTP/2 flow-control window, large enough for a few bodies in flight on one connection. With the default of 64
/// KiB, transfers would stall between frames.
pub const HTTP2_WINDOW_BYTES: u32 = 4 << 20;

/// The number of concurrent sessions and calls on one HTTP/2 connection. Each may buffer one incomplete message.
pub const HTTP2_STREAMS_MAX: u32 = 200;

/// The largest HTTP/2 frame that a client may send. Large frames carry many sends in few writes, and each write wakes
/// the server once.
pub const HTTP2_FRAME_BYTES: u32 = 64 << 10;

/// The number of unauthenticated connections from other hosts that are served concurrently, in total and per address
/// (S17). A connection pool may complete all its handshakes before it sends the first request.
pub const UNAUTHENTICATED_SLOTS: usize = 2048;
pub const UNAUTHENTICATED_SLOTS_PER_ADDRESS: usize = 512;

/// The number of unauthenticated connections per address, including those that wait for a slot and cost only a
/// descriptor.
pub const UNAUTHENTICATED_OF_ADDRESS_MAX: u64 = 4096;

/// How long an unauthenticated connection waits for a slot.
pub const SLOT_TIMEOUT: Duration = Duration::from_secs(30);

/// The timeout for each step of an unauthenticated connection: first bytes, TLS handshake and first request.
pub const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(5);

/// The number of such timeouts that a step may take while other connections from the same address make progress. A busy
/// client that opens a large pool needs longer for each connection.
pub const AUTHENTICATION_ROUNDS_MAX: usize = 6;

/// Connections that the kernel holds until the server accepts them. `net.core.somaxconn` may allow fewer.
pub const LISTEN_BACKLOG: u32 = 4096;

/// File descriptors that client connections never get: 256 for the store, 64 for the log, compactions and a backup, and
/// 32 for administrators and refusals.
pub const DESCRIPTORS_RESERVED: u64 = 352;

/// In addition, one in this many descriptors is reserved for connections to databases and remotes.
pub const OUTGOING_DESCRIPTORS_SHARE: u64 = 8;

/// Reserved descriptors that the local socket may use, so that an administrator can still reach a full server.
pub const ADMINISTRATOR_DESCRIPTORS: u64 = 8;

/// The number of connections per listener that are concurrently sent a "too many connections" response, and the timeout
/// for each of their steps. Further connections wait in the backlog.
pub const REFUSALS_MAX: usize = 8;
pub const REFUSED_WITHIN: Duration = Duration::from_secs(1);

/// A warning that clients can trigger is logged once per interval and cause, for a limited number of causes.
pub const WARNING_REPEATED_AFTER: Duration = Duration::from_secs(10);
pub const WARNING_CAUSES_MAX: usize = 8;

/// How long the unread body of a refused request is drained, and the longest pause that is tolerated meanwhile.
pub const UNREAD_BODY_DISCARDED_FOR: Duration = Duration::from_secs(5);
pub const UNREAD_BODY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The maximum size of the headers of a request from another host.
pub const HEAD_BYTES_MAX: u32 = 16 << 10;

/// The number of threads for TLS handshakes. This caps the CPU time that unauthenticated clients can consume. A
/// handshake takes about a quarter of a millisecond.
pub const HANDSHAKE_THREADS: usize = 2;

/// The delay before accepting again after a failure, such as running out of file descriptors.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The number of body parts that a session may stage without a response: one on the wire, one in the log, two in
/// between.
pub const STAGING_WINDOW: u32 = 4;

/// The keep-alive interval of a client with an exclusive reader: three times per 10 s lease (P23).
pub const KEEP_ALIVE: Duration = Duration::from_secs(3);

/// The store is flushed when it is this far behind the log, so that a restart replays little. It is a quarter of the
/// replica's limit, because the log keeps growing during a flush.
pub const FLUSH_AT_BYTES: u64 = 32 << 20;

/// The same threshold in commands. A receive takes little space in the log, but as long to replay as a send.
pub const FLUSH_AT_COMMANDS: u64 = 64 << 10;

/// The same threshold in records of the store, because one command can send or receive a thousand small messages.
pub const FLUSH_AT_RECORDS: u64 = 128 << 10;

/// Interval at which the server checks whether a flush is due, and how much disk space is free.
pub const HOUSEKEEPING: Duration = Duration::from_millis(200);

/// The smallest reserve of free disk space; sends are refused when less is free (P18). It covers two log segments,
/// because the server stops if the log cannot grow, and as much again for store flushes.
pub const RESERVE_BYTES_MIN: u64 = 256 << 20;

/// While disk space is low, a flush is requested after this many checks: every 5 s.
pub const LOOKS_PER_FLUSH: u32 = 25;

/// Sends resume when free space has stayed above its threshold for this many checks, which take 30 s. A small volume
/// may never regain the margin at which they resume at once, because the log keeps its segments.
pub const LOOKS_WITHIN_MARGIN_MAX: u32 = 150;

/// The free space that such a flush needs to write the memtables. Without it, the store would fail and stop the server
/// (D12).
pub const FLUSH_SPACE_BYTES: u64 = 64 << 20;

/// How long a clean shutdown waits for open requests before it closes their connections.
pub const STOP_GRACE: Duration = Duration::from_secs(5);

/// How long a clean shutdown waits until the acknowledged express messages are durable. Only a disk that has failed or
/// hangs needs longer.
pub const EXPRESS_DRAINED_WITHIN: Duration = Duration::from_secs(60);

/// The lowest wire version that a client or a remote may announce.
pub const WIRE_VERSION_MIN: u32 = 17;

/// The lowest feature level of a cluster. Earlier versions cannot be members, because a leader proposes the commands of
/// this level without asking.
pub const CLUSTER_LEVEL: u16 = 32;

/// A follower that has heard the leader votes for no other member for this long.
pub const ELECTION_TIMEOUT_DEFAULT: Duration = Duration::from_millis(600);

/// More voters would make every commit slower. The other members are learners, up to the limit of an address list.
pub const VOTERS_MAX: usize = 7;
pub const MEMBERS_MAX: usize = 16;

/// The longest URL or address of a member: a DNS name with its scheme and port.
pub const MEMBER_URL_BYTES_MAX: usize = 270;

/// The largest hello between members. It may carry a client's certificate chain.
pub const MEMBER_HELLO_BYTES_MAX: usize = 80 << 10;

/// The number of connections that claim to be a member's and have not proved it yet: from the addresses of members,
/// and as many from elsewhere. Relays open one for each client.
pub const MEMBER_HANDSHAKES_MAX: usize = 128;

/// The number of bytes in which the listener looks for a peer's TLS hello. One with a post-quantum key share fits.
pub const TLS_HELLO_PEEKED_BYTES: usize = 4096;

/// The intervals at which a member reads the cluster's state, sends its status, and stores what it knows (P70).
pub const SUPERVISE_EVERY: Duration = Duration::from_millis(100);
pub const GOSSIP_EVERY: Duration = Duration::from_millis(200);
pub const KNOWN_STORED_EVERY: Duration = Duration::from_secs(1);

/// A process stops as a clone when it has been refused for this many times as long as a member takes to count as
/// unreachable (P71).
pub const DUPLICATE_ROUNDS: u32 = 3;

/// A member that is less far behind may get a vote or the leadership (P69).
pub const CURRENT_BEHIND_MAX: Duration = Duration::from_secs(1);

/// A connection to or from a standby may make no progress for this long, and a standby that stores nothing for as long
/// is reported. A link between sites has long round trips and queues.
pub const STANDBY_STALLED_AFTER: Duration = Duration::from_secs(10);

/// The server's log reports a commit that has waited for a standby for this long.
pub const STANDBY_WAIT_LOGGED_AFTER: Duration = Duration::from_secs(1);

/// How long a leader's clean stop waits for its reachable standbys to sync the end of the log (P159).
pub const STANDBY_AWAITED_AT_STOP: Duration = Duration::from_secs(3);

/// A follower that is further behind fails its health check.
pub const HEALTHY_BEHIND_MAX: Duration = Duration::from_secs(10);

/// The number of commit times that a member keeps to compute the lag of others: some minutes' worth.
pub const LAG_SAMPLES_MAX: usize = 4096;

/// How often the log's time is compared with the other members' clocks, and reported.
pub const CLOCK_CHECK_EVERY: Duration = Duration::from_millis(250);

/// The file `clock` is written again when it is off by more than this.
pub const CLOCK_SAVED_WITHIN: Duration = Duration::from_millis(500);

/// A clock that differs by this much is shown as a problem, or keeps its member from leading (P78).
pub const CLOCK_OFF_REPORTED: Duration = Duration::from_secs(5);
pub const CLOCK_OFF_WRONG: Duration = Duration::from_secs(60);

/// The most log below the flush mark that is kept for a member that lacks it (P66).
pub const LOG_RETAINED_BYTES_MAX: u64 = 1 << 30;

/// A snapshot is read in large pieces and sent in small ones, at a rate that leaves the disks and the network to the
/// commits.
pub const SNAPSHOT_READ_BYTES: usize = 1 << 20;
pub const SNAPSHOT_PIECE_BYTES: usize = 64 << 10;
pub const SNAPSHOT_BYTES_PER_SECOND: f64 = (64 << 20) as f64;

/// A snapshot is given up after this long without progress, and tried again after a pause. The receiver has longer to
/// verify the files of an earlier attempt.
pub const SNAPSHOT_STALLED_AFTER: Duration = Duration::from_secs(30);
pub const SNAPSHOT_VERIFIED_WITHIN: Duration = Duration::from_secs(600);
pub const SNAPSHOT_RETRY_AFTER: Duration = Duration::from_secs(2);

/// The timeout of one attempt to join, the pause before the next, and the interval of the log lines about it.
pub const JOIN_ANSWERED_WITHIN: Duration = Duration::from_secs(30);
pub const JOIN_RETRY_AFTER: Duration = Duration::from_millis(100);
pub const JOIN_LOGGED_EVERY: Duration = Duration::from_secs(3);

/// The pause between two rounds in which an empty server asks the others of `--cluster`. Each costs TLS handshakes.
pub const DISCOVERY_RETRY_AFTER: Duration = Duration::from_millis(250);

/// Whoever answers at a listed address gets a proof against which to guess the secret, so it must be as long as a key.
pub const CLUSTER_SECRET_BYTES_MIN: usize = 32;

/// The pauses before the definitions of `--definitions` are tried again: the first, which doubles, and the longest.
pub const DEFINITIONS_RETRY_AFTER: [Duration; 2] = [Duration::from_millis(500), Duration::from_secs(30)];

/// How long a single server's start waits for the first attempt at its definitions.
pub const DEFINITIONS_AWAITED_FOR: Duration = Duration::from_secs(10);

/// How long a member's start waits to learn which cluster a changed `--join` names.
pub const JOIN_CHECKED_WITHIN: Duration = Duration::from_secs(2);

/// How long a request waits for a leader, and the pause between attempts to connect to it.
pub const LEADER_AWAITED_FOR: Duration = Duration::from_secs(3);
pub const RELAY_RETRY_AFTER: Duration = Duration::from_millis(20);

/// How long a relay stays open after the leader has changed.
pub const RELAY_GRACE: Duration = Duration::from_millis(100);

/// How long a member that stops waits for its relays to end.
pub const RELAYS_BROKEN_WITHIN: Duration = Duration::from_secs(2);

/// The interval of a cluster's heartbeats to its clients, who give up after three (P75).
pub const CLUSTER_HEARTBEAT: Duration = Duration::from_millis(500);

/// A backup is streamed in parts of this size, at a rate that leaves the disk and the processors to the commits.
/// mimalloc can hold a hundred parts at either end, because another thread frees them.
pub const ARCHIVE_PART_BYTES: usize = 256 << 10;
pub const ARCHIVE_PART_EVERY: Duration = Duration::from_millis(4);

/// A backup verifies its store in steps of this size. It pauses twice as long as a step took, up to the maximum, which
/// leaves the disk and the processors to the commits.
pub const VERIFY_STEP_BYTES: usize = 1 << 20;
pub const VERIFY_PAUSE_MAX: Duration = Duration::from_millis(200);

/// A stream is given up if its client reads no part for this long, because its hard links hold disk space.
pub const ARCHIVE_STALLED_AFTER: Duration = Duration::from_secs(300);

/// How long a stream waits for the previous one, whose client may just have gone.
pub const ARCHIVE_TURN_WITHIN: Duration = Duration::from_secs(5);

/// The files of an archive, whose checksums a restore keeps in memory.
pub const ARCHIVE_FILES_MAX: usize = 200_000;

/// How long a follower's backup waits until the follower has caught up.
pub const CATCH_UP_WITHIN: Duration = Duration::from_secs(60);

/// How long a comparison waits for the other members after the leader has read its own store.
pub const COMPARED_WITHIN: Duration = Duration::from_secs(300);

/// The part of a client's name that is kept for operators. It fits a library with its version, and a program.
pub const CLIENT_NAME_BYTES_MAX: usize = 200;

/// The size at which a page of connections ends. A thousand ordinary connections take a fifth of it.
pub const CONNECTIONS_PAGE_BYTES: usize = 1 << 20;

/// How long another machine may take to answer a call, and how long it may be silent afterwards (R7).
pub const MACHINE_ANSWERS_WITHIN: Duration = Duration::from_secs(10);

/// The pause after which an idle connection between machines carries a keepalive.
pub const MACHINE_KEEP_ALIVE_EVERY: Duration = Duration::from_secs(2);

/// How long a connection between machines may take to send its last frames.
pub const MACHINE_CLOSED_WITHIN: Duration = Duration::from_secs(2);

/// The number of frames that wait for one machine. The state machine's windows are far smaller, so only a machine that
/// asks without reading the answers gets here, and loses its connection.
pub const MACHINE_FRAMES_MAX: usize = 16_384;

/// The number of unknown callers that may send a topology at a time. Each takes up to 1 MiB.
pub const TOPOLOGIES_PRESENTED_MAX: usize = 4;

/// How long a server that joins a directory waits for the founder's verdict, and then for the machines' documents.
pub const VERDICT_WITHIN: Duration = Duration::from_secs(15);
pub const DOCUMENTS_AWAITED_FOR: Duration = Duration::from_secs(2);

/// How often a machine looks for keys that it lacks, and for a change of its members' URLs.
pub const MACHINE_CHECK_EVERY: Duration = Duration::from_secs(1);

/// How often the central server stores the summaries that have arrived.
pub const COLLECT_EVERY: Duration = Duration::from_secs(1);

/// A summary expires when the next one is due, but outlasts several rounds of collecting.
pub const SUMMARY_LIFETIME_MIN: Duration = Duration::from_secs(5);

/// Machines whose summaries the central server keeps. The page reads all of them.
pub const REPORTING_MACHINES_MAX: usize = 5_000;

/// How long the names of a database's enum columns are used before an error has them read again.
pub const ENUM_COLUMNS_KEPT_FOR: Duration = Duration::from_secs(10);

/// How long a rollback waits for those names. Its session reads no other request meanwhile.
pub const ENUM_COLUMNS_AWAITED_FOR: Duration = Duration::from_millis(500);

/// How often the leader looks for a removed or moved resource among those whose outboxes it drains.
pub const OUTBOXES_LOOK: Duration = Duration::from_secs(1);

/// A batch of an outbox waits so long for phase two of its predecessor, and asks at this interval.
pub const PREDECESSOR_WAIT: Duration = Duration::from_millis(200);
pub const PREDECESSOR_LOOK: Duration = Duration::from_millis(1);

/// A queue with more held messages is paused without a search for those of the transaction (P244).
pub const HELD_SEARCHED_MAX: usize = 1_000;
