//! The thresholds that the alerts share with the log, and the limits of their requests and of summaries.

use std::time::Duration;

/// The log and the console report a consumer that has held a message for this long, and is near its timeout.
pub const HELD_REPORTED_AFTER: Duration = Duration::from_secs(30);

/// The log and the console report that messages take this share of `--max-stored`.
pub const STORED_REPORTED_PERCENT: u64 = 90;

/// In-doubt transactions that a page examines: the most that the server returns in one response.
pub const IN_DOUBT_MAX: u32 = 1_000;

/// Queues for which the overview looks up the age of the oldest message.
pub const OLDEST_LOOKUPS_MAX: usize = 20;

/// `handfast status` examines one page of queues, so that scripts can call it often.
pub const STATUS_QUEUES_MAX: u32 = 1_000;

/// The time between two summaries of a machine.
pub const REPORT_INTERVAL_SECONDS: std::ops::RangeInclusive<u64> = 1..=3_600;

/// A machine is silent after this many intervals, so that a restart or one lost summary raises no alert.
pub const SILENT_AFTER_INTERVALS: u64 = 4;

/// Summaries in one receive or peek.
pub const SUMMARIES_AT_ONCE: usize = 500;

/// Attempts to read the list of summaries while they are being replaced.
pub const SUMMARY_READS_MAX: u32 = 3;

/// Alerts in a summary, and also queues.
pub const SUMMARY_ITEMS_MAX: usize = 20;

/// A name or title in a summary, and the text of an alert.
pub const SUMMARY_NAME_BYTES_MAX: usize = 200;
pub const SUMMARY_TEXT_BYTES_MAX: usize = 500;

/// A summary within the limits above fits, even if JSON escapes each character.
pub const SUMMARY_BYTES_MAX: usize = 48 << 10;
