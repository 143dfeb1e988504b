//! The data directory: its lock and identity, store flushes, free space and backups.
//!
//! The fsync that makes a write durable is not here but in the write-ahead log, `handfast-wal`.

pub(crate) mod backup;
mod backup_directory;
pub mod clock_file;
pub mod data_directory;
pub mod disk_space;
pub mod flush;
pub mod identity;
