//! The limits of a trigger file, each with its reason.

use std::time::Duration;

/// People write trigger files by hand, so a larger file is something else.
pub const FILE_BYTES_MAX: usize = 1 << 20;

/// Statements of one trigger: each is a round trip while a message is locked.
pub const STATEMENTS_MAX: usize = 256;

/// The time limit for the statements of one message, if the file sets none.
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);

/// The longest that a file may ask for. A server ends a transaction after 24 hours; the hour between is for receiving
/// the message and giving it back.
pub const TIMEOUT_MAX: Duration = Duration::from_secs(23 * 60 * 60);
