//! The ordered key-value store that holds the state of the state machines. This crate has the [`Store`] trait, an
//! in-memory implementation for tests and simulation, and a conformance suite. It knows only keys and bytes.
//!
//! The store is derived from the write-ahead log (D1). A write is atomic immediately, and durable after the next
//! [`Store::flush`]. A crash may lose a suffix of the unflushed writes, which the next start replays from the log.

#![cfg_attr(not(test), deny(clippy::disallowed_types, clippy::disallowed_methods, clippy::disallowed_macros))]

pub mod conformance;
mod deferred;
mod error;
mod mem_store;
mod overlay;
mod write_batch;

use std::ops::ControlFlow;

use bytes::Bytes;

pub use deferred::Deferred;
pub use error::StoreError;
pub use mem_store::MemStore;
pub use overlay::Overlay;
pub use write_batch::{Write, WriteBatch};

/// The column families of a store. Each is ordered separately, and one batch can write to all of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Family {
    /// Everything small: positions, queues, branches, transactions, outcomes, producers, indexes.
    State,
    /// Messages in their queues, with small bodies inline: written once, read in order, deleted soon.
    Messages,
    /// Bodies stored separately from their message: large bodies, and those of uncommitted branches.
    Bodies,
}

impl Family {
    pub const ALL: [Family; 3] = [Family::State, Family::Messages, Family::Bodies];
}

/// The callback of a scan, called with each key and value.
pub type ScanCallback<'a> = dyn FnMut(&[u8], &[u8]) -> ControlFlow<()> + 'a;

/// An ordered map of byte keys to byte values in each [`Family`].
pub trait Store: Send {
    /// The value of `key`, if there is one. An error is fatal: a bad block is never a missing key (P29).
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Calls `visit` for the entries with `start <= key < end`, in ascending order, until it breaks. An empty `end` is
    /// unbounded.
    fn scan(&self, family: Family, start: &[u8], end: &[u8], visit: &mut ScanCallback<'_>) -> Result<(), StoreError>;

    /// Applies the whole batch or, on an error, nothing; later reads see it. Not durable before the next flush.
    fn write(&mut self, batch: WriteBatch) -> Result<(), StoreError>;

    /// Makes every write so far durable. An error is fatal (D12).
    fn flush(&mut self) -> Result<(), StoreError>;
}
