//! The trait through which a replica applies committed entries. The server implements it.

use std::future::Future;

use bytes::Bytes;

use crate::error::StateMachineError;

/// One committed entry, in log order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// The log index. Indexes start at 1, have no gaps, and are never reused once committed. Raft's internal entries (a
    /// new leader's blank entry, membership changes) take an index too, so the indexes of payloads have gaps.
    pub index: u64,

    /// The log position after this entry, in an opaque, versioned encoding (P31). The state machine must store it in
    /// the same atomic write as the entry's effects. If one write covers several entries, it needs only the last
    /// position.
    pub position: Bytes,

    /// The proposed payload, or `None` for an internal Raft entry. It shares its buffer with the log.
    pub payload: Option<Bytes>,
}

/// A deterministic state machine with its own store.
///
/// Both methods are called from one task, never concurrently. An error stops the replica. There is no retry, because it
/// is unknown which part of a failed batch took effect (D12).
pub trait StateMachine: Send + 'static {
    /// Returns the position stored with the last applied entry, or `None` for a new store. Called once, at startup.
    fn position(&mut self) -> impl Future<Output = Result<Option<Bytes>, StateMachineError>> + Send;

    /// Applies a non-empty batch of entries in order. Afterwards `position` must return the position of the last entry.
    /// The effects need not be durable, because the log still has the entries (D1).
    fn apply(&mut self, entries: Vec<Committed>) -> impl Future<Output = Result<(), StateMachineError>> + Send;
}
