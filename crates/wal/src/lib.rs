//! The write-ahead log. It stores records with an index. They are durable as soon as `sync` says so, and are found again
//! after any crash, as long as the disk keeps its promises.
//!
//! It knows records and indexes. It knows nothing of votes, queues or what a payload means.
//!
//! - `Log` is the log itself. Its owner drives it; it is synchronous and deterministic.
//! - `LogWriter` is a thread around a `Log` that groups what many callers append into one sync; `CommitDriver` is the same
//!   without the thread, for a simulation.
//! - `Disk` is the interface below both: `RealDisk` in production, `SimulatedDisk` in tests and simulation.

#![cfg_attr(not(test), deny(clippy::disallowed_types, clippy::disallowed_methods, clippy::disallowed_macros))]

mod catalog;
pub mod disk;
mod error;
mod frame;
mod free_space;
pub mod limits;
mod log;
mod options;
mod position;
mod read;
mod record;
mod recovery;
mod scan;
mod segment;
mod segment_chain;
mod segment_writer;
mod summary;
#[allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "it is the thread around a log")]
mod writer;

pub use error::{Corruption, LogError, OpenError};
pub use log::Log;
pub use options::LogOptions;
pub use position::Position;
pub use record::Record;
pub use writer::{CommitDriver, LogWriter};
