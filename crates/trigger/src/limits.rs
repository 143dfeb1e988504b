//! The limits of a trigger file, each with its reason.

use std::time::Duration;

/// Trigger files are written by hand, so a larger file is almost certainly not one.
pub const FILE_BYTES_MAX: usize = 1 << 20;

/// Statements of one trigger. A message is locked while they run.
pub const STATEMENTS_MAX: usize = 256;

/// Messages in one transaction: as many as one receive returns.
pub const BATCH_MAX: u16 = 1_000;

const _: () = assert!(BATCH_MAX as usize == handfast_protocol::limits::RECEIVE_MESSAGES_MAX);

/// The time limit for the statements or the outside action of one message, if the file sets none.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);

/// The maximum timeout in a trigger file. The server ends transactions after 24 hours, which leaves one hour for
/// receiving and releasing the message.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(23 * 60 * 60);

/// The depth of an XML body. Each level can become an array and an object, and readers of JSON often stop at 128.
pub const XML_LEVELS_MAX: usize = 64;

/// The copies that resolve the references of an XML body. References to references would otherwise grow exponentially.
pub const XML_COPIED_BYTES_MAX: usize = 16 << 20;

/// Rules of one file, and conditions of one rule: as many as a subscription has filters, and a filter conditions.
pub const RULES_MAX: usize = 64;
pub const CONDITIONS_MAX: usize = 8;

/// A webhook's connection is not used again after this time, because a firewall may have forgotten it silently.
pub const CONNECTION_IDLE_MAX: Duration = Duration::from_secs(30);

/// A webhook's own headers. Many servers refuse a request with more than 100.
pub const HEADERS_MAX: usize = 64;

/// A segment of a webhook's path, or a value in its query, of this length is taken for a secret even when an answer
/// repeats it alone. Shorter ones are often ordinary words.
pub const URL_SECRET_BYTES_MIN: usize = 16;

/// The wait for the text that explains a result: the body of a response, or the rest of a command's standard error,
/// which a process that it has left behind may keep open.
pub const EXPLANATION_WITHIN: Duration = Duration::from_millis(500);

/// The end of a command's standard error that is kept. With the command's name, it fits into a dead letter's error.
pub const ERROR_OUTPUT_BYTES_MAX: usize = 1_800;

/// A source waits this long for room in a full queue before it logs the wait and notices a stop signal.
pub const ROOM_WAIT: Duration = Duration::from_secs(1);

/// After so many deliveries, a broker's message no longer waits for its queue, but becomes a dead letter. RabbitMQ
/// deletes it after 20.
pub const DELIVERIES_MAX: u32 = 15;

/// The size of the parts of a message that is too large for one dead letter. It leaves room for encryption.
pub const LETTER_PART_BYTES: usize = 48 << 20;

/// The time that a source has to finish its sends and to close its connection, once it is stopped.
pub const STOP_WITHIN: Duration = Duration::from_secs(5);

/// The time for one export of spans, unless the environment sets another. It is OpenTelemetry's default.
pub const EXPORT_WITHIN: Duration = Duration::from_secs(10);

/// A trigger that exits waits this long for the collector to take its last spans.
pub const SPANS_FLUSHED_WITHIN: Duration = Duration::from_secs(3);

/// The greatest `OTEL_BSP_MAX_QUEUE_SIZE`. The SDK allocates the whole queue at the start.
pub const SPANS_QUEUED_MAX: u32 = 1 << 20;

/// The part of a collector's response that is read. It has at most a count and a sentence.
pub const COLLECTOR_RESPONSE_BYTES_MAX: usize = 64 << 10;

/// A message with larger headers gets no trace context, so that a signature and the sender's name still fit.
pub const TRACED_HEADERS_BYTES_MAX: usize = 30 << 10;

/// A schedule reads the server's time at least this often, because either clock can jump or pause.
pub const SCHEDULE_SLEEP_MAX: Duration = Duration::from_secs(60);

/// Keeps a schedule from spinning while the server's time stands just before a tick.
pub const SCHEDULE_SLEEP_MIN: Duration = Duration::from_millis(20);

/// A producer retries in silence. After this time, a schedule logs the outage, and looks for the latest tick again.
pub const TICK_SENT_WITHIN: Duration = Duration::from_secs(30);
