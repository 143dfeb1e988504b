//! The summaries that machines report to a central server, as a client of that server reads them.

pub mod latest;
pub mod ownership;
pub mod summary;

/// A server with `--report-to` consumes all messages of this queue. The name is fixed, so that a mistyped flag cannot
/// mix summaries with an application's messages.
pub const INCOMING_QUEUE: &str = handfast_queue::remote::SUMMARIES_QUEUE;
