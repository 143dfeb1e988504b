//! Runs triggers. For each message in a queue, a trigger runs SQL statements with values from the message body and
//! forwards the message, all in one transaction.
//!
//! [`Runner`] runs a [`crate::TriggerFile`] and returns a [`Summary`]. An optional [`Observer`] is notified of each
//! step.

mod counters;
mod error;
mod health;
mod in_doubt;
mod interruptions;
mod limits;
mod observer;
mod statements;
mod work;
mod workers;

pub use counters::Summary;
pub use error::TriggerError;
pub use limits::WORKERS_MAX;
pub use observer::{MarkStatement, Observer, WorkerStep};
pub use workers::{Runner, Settings};
