//! The bounds of the courier, each with its reason.

use std::time::Duration;

/// The most that is under way to one remote without an answer: 80 MB/s at a round trip of 100 ms.
pub const MESSAGES_UNDER_WAY_MAX: usize = 10_000;
pub const BYTES_UNDER_WAY_MAX: u64 = 8 << 20;

/// Messages and bytes of one delivery: one command of the far side's log.
pub const DELIVERY_MESSAGES: usize = 500;
pub const DELIVERY_BYTES: u64 = 512 << 10;

/// Pauses between attempts to reach a remote: doubling from the first to the last.
pub const RETRY_MIN: Duration = Duration::from_millis(50);
pub const RETRY_MAX: Duration = Duration::from_secs(30);

/// The same for a queue that takes nothing for now.
pub const WAIT_MAX: Duration = Duration::from_secs(1);

/// A connected remote is reported as unreachable when it has answered no delivery for this long. The connection stays, because
/// it may only be slow.
pub const UNANSWERED_MAX: Duration = Duration::from_secs(30);

/// Events of a remote that are shown.
pub const EVENTS_MAX: usize = 20;
