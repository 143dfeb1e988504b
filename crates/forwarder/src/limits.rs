//! The limits of the forwarder, each with its reason.

use std::time::Duration;

/// The window of unconfirmed messages and bytes per remote. It allows 80 MB/s at a round-trip time of 100 ms.
pub const MESSAGES_IN_FLIGHT_MAX: usize = 10_000;
pub const BYTES_IN_FLIGHT_MAX: u64 = 8 << 20;

/// The size limits of one delivery, which becomes one command in the destination's log.
pub const DELIVERY_MESSAGES: usize = 500;
pub const DELIVERY_BYTES: u64 = 512 << 10;

/// The bounds of the exponential backoff between connection attempts.
pub const RETRY_MIN: Duration = Duration::from_millis(50);
pub const RETRY_MAX: Duration = Duration::from_secs(30);

/// The longest backoff for a queue whose destination is applying backpressure.
pub const WAIT_MAX: Duration = Duration::from_secs(1);

/// A connected remote is reported as unreachable if it has not responded to a delivery for this long. The connection
/// stays open, because the remote may only be slow.
pub const UNANSWERED_MAX: Duration = Duration::from_secs(30);

/// The number of recent events that are kept for each remote.
pub const EVENTS_MAX: usize = 20;

/// How many leaderships may have sent messages in one stream whose confirmations are not in the log. It is well below
/// the number that the destination remembers (P95).
pub const LEADERSHIPS_IN_FLIGHT_MAX: usize = 16;

/// How long a stream to a machine waits without progress before it asks whether its envelopes have passed. As in MSMQ,
/// each interval is used three times, and the last one from then on.
pub const QUESTION_INTERVALS: [Duration; 4] =
    [Duration::from_secs(30), Duration::from_mins(5), Duration::from_mins(30), Duration::from_hours(6)];

/// The pause between two checks of a topic at a remote (P42). Each is written to that server's log, and it may have
/// thousands of subscribers.
pub const CHECK_INTERVAL: Duration = Duration::from_mins(5);

/// How far apart two checks must find the same difference in a topic's subscribers before it is reported.
pub const DIFFERENCE_LASTS: Duration = Duration::from_secs(5);

/// The window of stored envelopes that one next hop has not accepted yet. Answers have a second one of this size.
pub const HOP_BYTES_IN_FLIGHT_MAX: u64 = 8 << 20;

/// The least that an envelope counts in that window, which so holds at most 1,024 of them.
pub const ENVELOPE_BYTES_MIN: u64 = 8 << 10;

/// The least that a delivery to a machine counts in its window, which so holds at most 16 envelopes. Sealing one takes
/// as long as many sends, so under load the messages must collect into few envelopes.
pub const SEALED_BYTES_MIN: u64 = BYTES_IN_FLIGHT_MAX / 16;
