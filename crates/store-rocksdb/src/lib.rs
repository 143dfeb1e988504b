//! The on-disk store: an implementation of [`handfast_store::Store`] on RocksDB.
//!
//! RocksDB's own write-ahead log is disabled, because Handfast's log is the source of truth. If the process crashes,
//! the writes since the last flush are lost from the store and replayed from that log.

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
