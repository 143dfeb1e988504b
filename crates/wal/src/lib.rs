//! The write-ahead log (WAL): indexed records in checksummed segment files. A record is durable once the fsync that
//! covers it has returned, and recovery finds it after any crash, provided that the disk honours fsync. Payloads are
//! opaque bytes; this crate knows nothing about Raft or queues.
//!
//! - [`LogWriter`] is the handle that the server uses. It implements **group commit**: concurrent appends share one
//!   write and one fsync (`writer/group_commit.rs`). [`CommitDriver`] runs the same commits without a thread, for
//!   simulations.
//! - [`Log`] is the synchronous, deterministic log underneath, driven by a single owner.
//! - [`disk::Disk`] abstracts the file system. The **fsync** itself is the `fdatasync` call in `RealFile::sync_data`
//!   (`disk/real.rs`); [`disk::SimulatedDisk`] replaces it in tests.
//!
//! `segment.rs` and `frame.rs` define the file format, `segment_chain.rs` and `segment_writer.rs` write it,
//! `catalog.rs` maps indexes to file offsets, and `recovery.rs` handles crash recovery.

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
#[allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "this module runs the writer thread")]
mod writer;

pub use error::{Corruption, LogError, OpenError};
pub use log::Log;
pub use options::LogOptions;
pub use position::Position;
pub use record::Record;
pub use writer::{CommitDriver, LogWriter};
