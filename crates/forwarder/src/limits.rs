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
