//! The courier of one leadership: it decides when to connect to which remote, and which messages to send next.
//!
//! It reads no message and no store, and knows no sockets and no clock. The machine asks it and tells it what has happened:
//!
//! ```text
//!            due            attached           opened           next, handed          answered
//! away ------------> connecting ------> connected: each queue: opening -> open -> messages under way
//!   ^                                        |                     ^        |
//!   \------------------ lost ----------------/                     \- waits -/  (the remote takes nothing for now)
//! ```

#![cfg_attr(not(test), deny(clippy::disallowed_types, clippy::disallowed_methods, clippy::disallowed_macros))]

mod courier;
mod lane;
mod limits;
mod line;

#[cfg(test)]
mod courier_test;

pub use courier::{Courier, Hand};
pub use lane::{Handed, StreamId};
pub use limits::UNANSWERED_MAX;
pub use line::{Answered, Heard, LineView, Phase};
