//! The bounds of the console, each with its reason.

use std::time::Duration;

/// Queues on one page.
pub const QUEUES_SHOWN: usize = 100;

/// Messages or dead letters on one page.
pub const MESSAGES_SHOWN: u32 = 50;

/// The begin of each body in a list, in bytes.
pub const PREVIEW_BYTES: u32 = 240;

/// The begin of a body on its own page, in bytes: as much as somebody reads. JSON is laid out anew, which makes it longer.
pub const BODY_SHOWN_BYTES: usize = 64 << 10;
pub const JSON_SHOWN_BYTES: usize = 256 << 10;

/// The same for bytes that are no text.
pub const HEX_SHOWN_BYTES: usize = 4 << 10;

/// Dead letters that one request reads to find those of a group.
pub const LETTERS_READ_MAX: usize = 20_000;

/// Transactions in doubt that a page looks at: as many as the server gives at once.
pub const IN_DOUBT_MAX: u32 = 1_000;

/// Queues that the first page asks for the age of their oldest message.
pub const OLDEST_ASKED_MAX: usize = 20;

/// The pause between two samples of the history.
pub const SAMPLE_EVERY: Duration = Duration::from_secs(5);

/// Samples of the last hour, and averages of a minute each of the last day.
pub const SAMPLES_MAX: usize = 720;
pub const SAMPLES_PER_MINUTE: usize = 12;
pub const MINUTES_MAX: usize = 1440;

/// Queues with curves of their own: the busiest ones. With those of the whole server there are 29 curves, which take 250 KiB.
pub const QUEUES_DRAWN: usize = 8;

/// Queues whose rates are known.
pub const RATES_MAX: usize = 10_000;
