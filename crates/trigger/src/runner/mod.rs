//! Runs triggers. For each message of a queue, a trigger runs SQL statements with values of the message's body, and sends
//! the message on, all in one transaction.
//!
//! - [`crate::TriggerFile`] is the file that the user writes.
//! - [`Runner`] runs it. `work` handles one message inside its transaction, `statements` runs the SQL, `cuts` remembers
//!   work that was cut off, `aftermath` finds transactions that are in doubt at the end, and `condition` and `tally`
//!   report on the run.
//! - [`Observer`] gets each step, if a program wants to watch the run.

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
