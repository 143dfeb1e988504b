//! Runs triggers. For each message in a queue, a trigger runs SQL statements with values from the message body and
//! forwards the message, all in one transaction, which a batch of messages may share.
//!
//! [`Runner`] runs a [`crate::TriggerFile`] and returns a [`Summary`]. An optional [`Observer`] is notified of each
//! step.
//!
//! ```text
//! workers                   the loop of each worker
//! receive, process, commit  the three stages of its transactions
//! work                      what a transaction does: `opening`, `statements`, `reply`, then `forward`
//! pace, suspects, memory    how many messages a transaction takes
//! ```

mod advice;
mod commit;
mod counters;
mod error;
mod failure;
mod forward;
mod health;
mod in_doubt;
mod interruptions;
mod limits;
mod memory;
mod observer;
mod opening;
mod pace;
mod process;
mod receive;
mod reply;
mod statements;
mod suspects;
mod work;
mod workers;

pub use counters::Summary;
pub use error::TriggerError;
pub use limits::WORKERS_MAX;
pub use observer::{MarkStatement, Observer, Receiving, WorkerStep};
pub use workers::{Runner, Settings};
