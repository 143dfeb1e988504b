//! The limits of a client, each with its reason.

use std::time::Duration;

use handfast_protocol::limits::{BODY_BYTES_MAX, CHUNK_BYTES_MAX};

pub use handfast_db::limits::{
    DATABASE_COMMIT_WITHIN, DATABASE_CONNECT_WITHIN, DATABASE_HEARD_WITHIN, EXAMINED_AFTER_FAILURE,
    IDLE_CONNECTIONS_MAX, STATEMENTS_KEPT_MAX,
};
pub use handfast_db_postgres::limits::IDLE_CONNECTION_AGE_MAX;
pub use handfast_db_sqlite::limits::{SQLITE_BUSY_TIMEOUT, SQLITE_COMMANDS_MAX, SQLITE_COMMIT_ATTEMPTS};

/// Requests that wait for the session task. Beyond this number a caller waits for room.
pub const REQUESTS_QUEUED_MAX: usize = 4 << 10;

/// Requests that wait for their answers. Beyond this number nothing more is sent, so a server that stalls also stalls its
/// callers.
pub const REQUESTS_OPEN_MAX: usize = 64 << 10;

/// Frames of one message on the stream. Pending requests travel together, but the first does not wait for the thousandth.
pub const FRAMES_PER_MESSAGE_MAX: usize = 512;

/// Bytes of one message on the stream, approximately. A larger frame travels alone. Many such messages fit into the HTTP/2
/// window.
pub const MESSAGE_BYTES_MAX: usize = 512 << 10;

/// Bytes of one send, all its messages together, staged bodies left out. Below the 4 MiB that gRPC allows by default.
pub const SEND_BYTES_MAX: usize = 3 << 20;

/// Messages that wait for a sender, besides those that it gathers for its next request. Beyond this number a caller waits for
/// room.
pub const SENDER_MESSAGES_MAX: usize = 1_000;

/// Requests of a sender under way at a time: one in the log, one on the wire to it, one on the wire from it.
pub const SENDER_REQUESTS_MAX: usize = 3;

/// Messages, and bytes of bodies, in one request of a sender, approximately. They fill one log entry.
pub const SENDER_REQUEST_MESSAGES: usize = 500;
pub const SENDER_REQUEST_BYTES: usize = 512 << 10;

/// The most that a message takes in a frame besides its body and its properties.
pub const MESSAGE_OVERHEAD_BYTES: usize = 512;

/// The largest message that is accepted from the server: a page of peeked messages is the largest there is.
pub const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Messages under way to the transport. Meanwhile further requests gather for the next message.
pub const MESSAGES_IN_TRANSPORT: usize = 2;

/// Parts of one body that a reader asks for ahead (D11): 2 MiB keep a fast link busy.
pub const READ_WINDOW: usize = 8;

/// Parts of a body that may be unanswered if the server names no window.
pub const STAGING_WINDOW_MIN: usize = 1;

/// HTTP/2 windows: eight chunks of a stream, so that large bodies do not wait for window updates one by one.
pub const HTTP2_STREAM_WINDOW_BYTES: u32 = 2 << 20;
pub const HTTP2_CONNECTION_WINDOW_BYTES: u32 = 4 << 20;

/// The largest HTTP/2 frame that the server may send. With the default of 16 KiB one message of the stream comes in dozens of
/// writes, and each of them wakes the reader.
pub const HTTP2_FRAME_BYTES: u32 = 64 << 10;

/// The time for one attempt to reach the server.
pub const CONNECT_WITHIN: Duration = Duration::from_secs(5);

/// The time for a server to begin a session without HTTP/2. After that the client tries gRPC: something in between may have
/// swallowed the request.
pub const UPGRADED_WITHIN: Duration = Duration::from_secs(2);

/// Pauses between attempts to reach a server that is away: doubling from the first to the last.
pub const RECONNECT_PAUSE_MIN: Duration = Duration::from_millis(50);
pub const RECONNECT_PAUSE_MAX: Duration = Duration::from_secs(2);

/// A server sends heartbeats. If it misses more than this number in a row, the client takes it for gone.
pub const HEARTBEATS_MISSED_MAX: u32 = 2;

/// The same for gRPC, which uses HTTP/2 pings.
pub const PING_EVERY: Duration = Duration::from_secs(10);
pub const PING_ANSWERED_WITHIN: Duration = Duration::from_secs(10);

/// The transaction timeout that the server uses when none is given (D6).
pub const TRANSACTION_TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);

/// A wait for a database or for capacity ends so long before its transaction times out, which leaves time for the rollback.
pub const WAITS_END_AHEAD: Duration = Duration::from_secs(1);

/// Messages whose transactions were dropped, which a client remembers: as many as its workers hold at a time, and more.
pub const DROPPED_MESSAGES_MAX: usize = 10_000;

/// After its connection was lost, a commit asks so long for its outcome before it answers Unknown. A server that restarts is back
/// by then.
pub const OUTCOME_ASKED_FOR: Duration = Duration::from_secs(15);

/// One question for an outcome waits so long at the server for a decision.
pub const OUTCOME_WAIT: Duration = Duration::from_secs(5);

/// The time for the answer to the commit itself. After that the commit is Unknown (P19).
pub const COMMIT_ANSWERED_WITHIN: Duration = Duration::from_secs(60);

/// Resources whose connections one process keeps. Beyond this number connections are closed after use.
pub const POOLED_RESOURCES_MAX: usize = 64;

/// Queue managers to which one process keeps a session. Beyond this number each transaction makes one of its own.
pub const POOLED_QUEUE_MANAGERS_MAX: usize = 64;

/// Branches of one transaction at databases, as the coordinator allows.
pub const BRANCHES_MAX: usize = 16;

/// Pauses of a producer between its tries (P24).
pub const PRODUCER_PAUSE_MIN: Duration = Duration::from_millis(20);
pub const PRODUCER_PAUSE_MAX: Duration = Duration::from_secs(2);

const _: () = assert!(CHUNK_BYTES_MAX < MESSAGE_BYTES_MAX && MESSAGE_BYTES_MAX < SEND_BYTES_MAX);
const _: () = assert!(SEND_BYTES_MAX + (64 << 10) < 4 << 20, "gRPC refuses larger messages by default");
const _: () = assert!(BODY_BYTES_MAX <= ANSWER_BYTES_MAX);
