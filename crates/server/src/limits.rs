//! The bounds of the server, each with its reason.

use std::time::Duration;

use handfast_coordinator::limits::{CALLS_MAX, RESOURCES_MAX};
use handfast_state_machine::limits::ENTRIES_IN_FLIGHT_MAX;

/// Pause between two checks at the start whether the first epoch has begun. It begins one or two fdatasyncs after the
/// replica leads.
pub const EPOCH_LOOK: Duration = Duration::from_millis(1);

/// The longest time that a start waits for its resources. A slower one does not hold up clients that do not need it.
pub const RESOURCES_HEARD_WITHIN: Duration = Duration::from_secs(1);

/// When the core thread fails, tasks that depend on it may be seen to end first. The server waits this long for the
/// core's own error.
pub const CORE_ENDED_WITHIN: Duration = Duration::from_millis(200);

/// With more processors, sessions run on threads beside the core's. With two, a message would pass through more threads
/// than can run at a time, its client's included.
pub const SHARED_CORE_PROCESSORS_MAX: usize = 2;

/// The window of one session, in units. A request takes one until its answer has left, and more if the answer may be
/// large. When the window is used up, the server stops reading the session, which the client feels as flow control. So
/// a client that does not take its answers costs limited memory.
pub const SESSION_UNITS_MAX: usize = 16 << 10;

/// Receives that one session may have open, if it has no other requests. Each answer may have 64 KiB, though most
/// receives wait.
pub const RECEIVES_OPEN_MAX: usize = 4096;

/// Parts of bodies that one session reads at a time: 32 MiB together.
pub const BODY_PARTS_OPEN_MAX: usize = 128;

/// Lists that one session reads at a time. Each takes up to 4 MiB with its messages; only a list of tens of thousands
/// of queues is larger.
pub const LISTS_OPEN_MAX: usize = 8;

/// The most answers in one message, and the size in bytes up to which answers are added.
pub const ANSWERS_PER_MESSAGE: usize = 256;
pub const ANSWERS_BYTES_AIM: usize = 1 << 20;

/// Messages of unanswered requests, over all sessions, in KiB: as much as a fast disk writes in a quarter of a second.
/// Until a message is durable, memory holds up to four copies: as received, in its entry, in the log's record and in
/// the log's batch. Sessions that send faster than the disk writes are not read meanwhile, which clients feel as flow
/// control.
pub const REQUESTED_KIB_MAX: usize = 32 << 10;

/// The time for one attempt to reach a remote, and again for its answer to the attach.
pub const REMOTE_CONNECT_WITHIN: Duration = Duration::from_secs(10);

/// The interval of health checks. With two attempts of 10 s each, a resource that hangs is reported within half a minute.
pub const HEALTH_CHECK_EVERY: Duration = Duration::from_secs(5);

/// The time after which the log repeats that a resource or a remote is still unavailable.
pub const OUTAGE_LOGGED_EVERY: Duration = Duration::from_secs(600);

const _: () = assert!(MESSAGE_BYTES_MAX < REQUESTED_KIB_MAX << 10, "one request of large bodies always fits");
const _: () = assert!(RECEIVES_OPEN_MAX <= SESSION_UNITS_MAX, "a request takes one unit at least");

/// Events that the core thread takes before it proposes and answers. This limits how long the first of them waits.
pub const EVENTS_PER_ROUND: usize = 1024;

/// Requests of connections that it takes in the same round. They are few, so that clients do not fall into step: while
/// the log writes the first requests, the core judges the next ones, and answered clients ask again.
pub const REQUESTS_PER_ROUND: usize = 128;

/// Inputs that wait for the core thread: so many requests of connections, and as many events. When the channel is full,
/// the sessions wait, and so do their clients.
pub const CORE_INPUTS_MAX: usize = 4 * EVENTS_PER_ROUND;

/// Entries that are proposed and not applied, because the disk is slow or the log waits for a flush of the store. Above
/// this number the core takes no requests. Entries that gather meanwhile have 1 MiB each.
pub const ENTRIES_AHEAD_MAX: usize = 2 * ENTRIES_IN_FLIGHT_MAX;

/// Entries on their way from the core to the replica. There is room for the entries above, for those that one more
/// request adds (16 MiB at most), for leftovers of ended leaderships, and for many more.
pub const PROPOSALS_MAX: usize = 512;

/// Questions to resources that are open at a time: as many as the coordinator may ask of the largest number of
/// resources. After a change of leadership, questions of the old one may still be open. Then new ones wait until others
/// are answered.
pub const CALLS_UNDER_WAY_MAX: usize = RESOURCES_MAX * (CALLS_MAX + 2);

/// Read barriers that wait for the log: one for each resource, and as many that an ended leadership left.
pub const BARRIERS_MAX: usize = 2 * RESOURCES_MAX;

/// One message of a session, with as many frames as its sender had pending. Bodies above a chunk come in parts, so this
/// leaves room for a send of many small messages.
pub const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// HTTP/2's window, with room for a few bodies in flight on one connection. With the default of 64 KiB, the transfer
/// would pause between frames.
pub const HTTP2_WINDOW_BYTES: u32 = 4 << 20;

/// Sessions and calls of one HTTP/2 connection at a time. Each may hold one message that has not arrived completely.
pub const HTTP2_STREAMS_MAX: u32 = 200;

/// The largest HTTP/2 frame that a client may send: many sends then arrive in few writes, and each write wakes the
/// server once.
pub const HTTP2_FRAME_BYTES: u32 = 64 << 10;

/// Unauthenticated connections from other machines that are served at a time: in all, and from one address (S17). A pool
/// may finish the handshakes of all its connections before it sends the first request.
pub const STRANGERS_MAX: usize = 2048;
pub const STRANGERS_OF_ADDRESS_MAX: usize = 512;

/// Unauthenticated connections from one address, including those that wait for their turn and cost only a descriptor.
pub const UNAUTHENTICATED_OF_ADDRESS_MAX: u64 = 4096;

/// The longest wait for a turn.
pub const TURN_AWAITED_FOR: Duration = Duration::from_secs(30);

/// The time of an unauthenticated connection for each of its steps: first byte, TLS handshake, and first request.
pub const ENTERED_WITHIN: Duration = Duration::from_secs(5);

/// That time is granted again while other connections of the same address make progress, so many times in all. A busy
/// client that opens a large pool needs longer for each connection.
pub const AUTHENTICATION_ROUNDS_MAX: usize = 6;

/// Connections that the kernel holds until the server accepts them. `net.core.somaxconn` may allow fewer.
pub const LISTEN_BACKLOG: u32 = 4096;

/// File descriptors that connections never get: 256 for the store, 64 for the log, compactions and a backup, and 32 for
/// administrators and refusals.
pub const DESCRIPTORS_RESERVED: u64 = 352;

/// Beside those, one descriptor in so many is kept for connections to databases and remotes.
pub const OUTGOING_DESCRIPTORS_SHARE: u64 = 8;

/// Reserved descriptors that the local socket may use, so that an administrator can look at a full server.
pub const ADMINISTRATOR_DESCRIPTORS: u64 = 8;

/// Connections of one listener that are being told that the server is full, and the time for each of their steps. Further
/// ones wait in the backlog.
pub const REFUSALS_MAX: usize = 8;
pub const REFUSED_WITHIN: Duration = Duration::from_secs(1);

/// A warning that clients can cause is logged once in this time for each cause, and for so many causes.
pub const WARNING_REPEATED_AFTER: Duration = Duration::from_secs(10);
pub const WARNING_CAUSES_MAX: usize = 8;

/// The rest of a refused request's body is read for so long, unless the client pauses.
pub const UNREAD_BODY_DISCARDED_FOR: Duration = Duration::from_secs(5);
pub const UNREAD_BODY_PAUSE_MAX: Duration = Duration::from_secs(1);

/// The longest head of a request from another machine.
pub const HEAD_BYTES_MAX: u32 = 16 << 10;

/// Threads for TLS handshakes, and so the most handshakes that are computed at a time. Each takes about a quarter of a
/// millisecond, and strangers cause them.
pub const HANDSHAKE_THREADS: usize = 2;

/// Pause before the next attempt to accept a connection, after one failed because the process had too many open files.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Parts of a body that a session may have staged and unanswered: one on the wire, one in the log, two between.
pub const STAGING_WINDOW: u32 = 4;

/// Interval at which a client with an exclusive reader reports that it lives: three times within the lease of 10 s
/// (P23).
pub const KEEP_ALIVE: Duration = Duration::from_secs(3);

/// The store is flushed when its files lack this much of the log, so that a restart replays little. A quarter of the
/// replica's limit, because log goes on being written while a flush runs.
pub const FLUSH_AT_BYTES: u64 = 32 << 20;

/// The same, counted in commands: a receive takes little room in the log, but as long to replay as a send.
pub const FLUSH_AT_COMMANDS: u64 = 64 << 10;

/// Interval at which the server checks whether a flush is due, and how much disk space is free.
pub const HOUSEKEEPING: Duration = Duration::from_millis(200);

/// The smallest reserve of free disk space; sends stop when less is free (P18). It has room for two segments of the
/// log, because the server ends if the log cannot grow, and as much for the store's flushes.
pub const RESERVE_BYTES_MIN: u64 = 256 << 20;

/// While space is low, a flush is asked for after this many checks: every 5 s.
pub const LOOKS_PER_FLUSH: u32 = 25;

/// Free space that such a flush needs, because it writes the memtables. Without it the store would fail, and the server
/// with it (D12).
pub const FLUSH_ROOM_BYTES: u64 = 64 << 20;

/// A clean stop gives open requests this long, then closes their connections.
pub const STOP_GRACE: Duration = Duration::from_secs(5);
