//! The limits of an import, each with its reason.

use handfast_protocol::limits::BODY_BYTES_MAX;

/// The default number of messages per transaction: large enough to amortise the fsync, and small enough for several
/// batches to be in flight within a producer's window.
pub const BATCH_MESSAGES_DEFAULT: usize = 100;

/// The maximum number of messages per transaction, which is the server's limit for one send.
pub const BATCH_MESSAGES_MAX: usize = 1_000;

/// A batch is closed once its bodies have this many bytes together: a server keeps smaller ones inline, and one request
/// stays well under its 3 MiB.
pub const BATCH_BYTES: usize = 1 << 20;

/// The most bytes of a line or row. No message is larger, and an open quotation mark must not read a whole file into
/// memory.
pub const RECORD_BYTES_MAX: usize = BODY_BYTES_MAX;

/// The most columns or members that an error lists.
pub const NAMES_LISTED_MAX: usize = 50;

const _: () = assert!(BATCH_MESSAGES_DEFAULT <= BATCH_MESSAGES_MAX);
