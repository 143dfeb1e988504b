//! The limits and timeouts of a connection to a broker, with the reason for each.

use std::time::Duration;

use handfast_protocol::limits::{BODY_BYTES_MAX, EXTENSION_BYTES_MAX};

/// The largest frame that is read or written. Larger messages take several frames.
pub const FRAME_BYTES_MAX: usize = 64 << 10;

/// The largest frame that every peer must accept (AMQP 1.0, section 2.7.1).
pub const FRAME_BYTES_MIN: usize = 512;

/// The largest delivery that is kept in memory: the largest body, with room for its other sections.
pub const DELIVERY_BYTES_MAX: usize = BODY_BYTES_MAX + (1 << 20);

/// The largest section of properties. A larger one cannot fit into a message's headers, however it is encoded.
pub const SECTION_BYTES_MAX: usize = 8 * EXTENSION_BYTES_MAX;

/// How deeply lists, maps and described values may be nested in a frame. An attach with a filter has six levels.
pub const DEPTH_MAX: usize = 16;

/// The messages that a broker may send ahead. They wait in the socket, so this number costs no memory.
pub const CREDIT: u32 = 1_000;

/// The most unsettled messages: a batch on its way to the queue, and the credit for the next.
pub const UNSETTLED_MAX: u32 = 2 * CREDIT;

/// After so many deliveries, keeping returned messages from the delivery limit matters more than their order.
pub const ORDERED_DELIVERIES_MAX: u32 = 5;

/// The session window in frames. It never closes: credit and TCP do the flow control.
pub const WINDOW: u32 = 1 << 30;

/// The time for logging in and attaching the link.
pub const ATTACH_WITHIN: Duration = Duration::from_secs(30);

/// The time for the broker to confirm the end of a session, which a stopping trigger waits for.
pub const END_WITHIN: Duration = Duration::from_secs(5);

/// After this time without a message, a source asks the broker whether its queue is empty.
pub const DRAIN_AFTER: Duration = Duration::from_millis(500);

/// The pause after the first link that broke before the broker confirmed any progress. It triples with each further
/// one, so that years pass before 20 of them use up a delivery limit.
pub const BROKEN_LINK_PAUSE: Duration = Duration::from_millis(50);

/// The longest routing key of RabbitMQ.
pub const ROUTING_KEY_BYTES_MAX: usize = 255;

/// The longest address or virtual host. RabbitMQ's names have 255 bytes, which percent-encoding can triple.
pub const NAME_BYTES_MAX: usize = 2 << 10;

/// The longest pause between two frames that a broker is asked to keep.
pub const HEARTBEAT: Duration = Duration::from_secs(15);

/// A connection counts as lost if a read or a write makes no progress for two heartbeats.
pub const SILENCE_MAX: Duration = HEARTBEAT.saturating_mul(2);

/// The shortest pause between our own heartbeats, whatever the broker asks for.
pub const HEARTBEAT_MIN: Duration = Duration::from_millis(50);
