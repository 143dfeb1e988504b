//! The data directory: its lock and identity, store flushes, free space and backups.
//!
//! The fsync that makes a write durable is not here but in the write-ahead log, `handfast-wal`.

pub mod archive;
pub(crate) mod backup;
mod backup_directory;
pub mod backup_stream;
pub mod clock_file;
pub mod data_directory;
pub mod disk_space;
pub mod flush;
pub mod identity;
pub(crate) mod last_backup;
pub mod restore;
