//! Runs triggers. For each message in a queue, a trigger runs SQL statements with values from the message body and
//! forwards the message, all in one transaction.
//!
//! [`Runner`] runs a [`crate::TriggerFile`] and returns a [`Summary`]. An optional [`Observer`] is notified of each
//! step.

mod aftermath;
mod condition;
mod cuts;
mod error;
mod limits;
mod observer;
mod statements;
mod tally;
mod work;
mod workers;

pub use error::TriggerError;
pub use limits::WORKERS_MAX;
pub use observer::{MarkStatement, Observer, WorkerStep};
pub use tally::Summary;
pub use workers::{Runner, Settings};
