//! The file system interface of the log: one directory of files, with explicit fsync. [`RealDisk`] calls the operating
//! system. [`SimulatedDisk`] is in memory and can lose, tear, reorder and fail writes.
//!
//! The log relies on these rules, which both implementations follow:
//! - Bytes from `write_at` are durable only after `sync_data` on that file. A write does not corrupt neighbouring
//!   bytes.
//! - Creating, renaming or removing a file is durable only after `sync_directory`.
//! - After a failed `sync_data`, the bytes written since the last successful call may be lost, even if a later call
//!   succeeds.

mod error;
#[allow(clippy::disallowed_types, clippy::disallowed_methods, reason = "this module does the real I/O")]
mod real;
mod simulated;

use std::fmt::Debug;

pub use error::{Cause, DiskError, Operation};
pub use real::RealDisk;
pub use simulated::{Crash, Fault, SimulatedDisk, SplitMix64, Survival};

/// The directory that holds the files of one log.
pub trait Disk: Debug + Send + 'static {
    type File: DiskFile;

    /// Creates an empty file. Fails if the name exists.
    fn create(&self, name: &str) -> Result<Self::File, DiskError>;

    fn open(&self, name: &str) -> Result<Self::File, DiskError>;

    /// The names in the directory, sorted.
    fn list(&self) -> Result<Vec<String>, DiskError>;

    /// Removes the name. Handles that are already open can still read the file.
    fn remove(&self, name: &str) -> Result<(), DiskError>;

    fn rename(&self, from: &str, to: &str) -> Result<(), DiskError>;

    fn sync_directory(&self) -> Result<(), DiskError>;
}

/// An open file. Reads and writes take an explicit offset, so readers can share the handle with the single writer.
pub trait DiskFile: Debug + Send + Sync + 'static {
    /// Writes all the bytes or fails.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<(), DiskError>;

    /// Fills the whole buffer. Fails with `Cause::UnexpectedEnd` if the file is too short.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> Result<(), DiskError>;

    /// Makes the contents and the length of this file durable (`fdatasync`).
    fn sync_data(&self) -> Result<(), DiskError>;

    /// Preallocates `length` bytes in a new file, so that later writes in that range cannot run out of space. The range
    /// reads as zeros.
    fn allocate(&self, length: u64) -> Result<(), DiskError>;

    fn length(&self) -> Result<u64, DiskError>;

    /// The size of a page. If a write changes only a part of a page, the rest may have to be read first.
    fn page_bytes(&self) -> u64;

    /// An offset after which the file holds only zeros. Readers use it to skip preallocated space that was never
    /// written.
    fn data_end(&self) -> Result<u64, DiskError>;
}
