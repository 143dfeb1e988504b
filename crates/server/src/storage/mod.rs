//! The data directory: its identity, flushes of the store, free space and backups.

pub mod backup;
pub mod backup_directory;
pub mod data_directory;
pub mod disk_space;
pub mod flush;
pub mod identity;
