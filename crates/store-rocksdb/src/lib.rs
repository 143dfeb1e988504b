//! The store on disk: RocksDB behind [`handfast_store::Store`]. Only this and its tests name RocksDB.
//!
//! RocksDB is an index here and the log is the truth (design D1): its own write-ahead log is off. If the process dies,
//! writes since the last flush are lost, and are replayed from our log.

mod flusher;
mod limits;
mod manifest;
mod open;
mod open_error;
mod options;
mod rocks_store;

pub use flusher::Flusher;
pub use open_error::OpenError;
pub use rocks_store::RocksStore;
