//! The errors of a replica, with one enum per operation.

use std::error::Error;
use std::sync::Arc;

use handfast_wal::LogError;

use crate::limits::{PAYLOAD_BYTES_MAX, UNFLUSHED_BYTES_MAX};

/// An error returned by the [`StateMachine`](crate::StateMachine), passed through unchanged.
#[derive(Debug, Clone, thiserror::Error)]
#[error("the state machine failed: {source}")]
pub struct StateMachineError {
    source: Arc<dyn Error + Send + Sync>,
}

impl StateMachineError {
    pub fn new(source: impl Error + Send + Sync + 'static) -> Self {
        StateMachineError { source: Arc::new(source) }
    }
}

/// Why a stored record cannot be decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("a {record} record is empty")]
    Empty { record: &'static str },

    #[error(
        "a {record} record has format version {found}, but this version of Handfast supports only up to {known}; \
         upgrade Handfast"
    )]
    Version { record: &'static str, found: u8, known: u8 },

    #[error("a {record} record of {bytes} bytes is malformed")]
    Malformed { record: &'static str, bytes: usize },

    #[error("a {record} record has {bytes} trailing bytes")]
    TrailingBytes { record: &'static str, bytes: usize },

    #[error("the entry stored at log index {at} claims index {claimed}")]
    Misplaced { at: u64, claimed: u64 },
}

/// Why a replica stopped. Only the first cause is reported, because later errors follow from it.
#[derive(Debug, Clone, thiserror::Error)]
pub enum StopReason {
    #[error("the replica was shut down")]
    Shutdown,

    /// The server installs the received store, and starts a new replica.
    #[error("the replica has received a snapshot")]
    SnapshotReceived,

    /// A leader that has resigned does not campaign. The server starts a new replica, which campaigns again.
    #[error("no member has taken over the leadership")]
    TransferFailed,

    #[error("{0}; the server must exit, and will run crash recovery on restart")]
    Log(#[source] LogError),

    #[error("cannot decode a log record: {0}")]
    Record(#[from] DecodeError),

    #[error("entry {index} is missing from the log")]
    Hole { index: u64 },

    #[error("{0}; the server must exit, and will replay the log on restart")]
    StateMachine(#[from] StateMachineError),

    #[error("the state machine panicked; the server must exit, and will replay the log on restart")]
    StateMachinePanicked,

    /// An error from openraft that none of the other causes explains. It indicates a bug in Handfast.
    #[error("the Raft core stopped: {report}")]
    Raft { report: String },
}

impl StopReason {
    /// Whether the replica stopped so that a new one starts in its place.
    pub fn needs_restart(&self) -> bool {
        matches!(self, StopReason::SnapshotReceived | StopReason::TransferFailed)
    }
}

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error(transparent)]
    StateMachine(#[from] StateMachineError),

    #[error("cannot decode the log position in the store: {0}")]
    Position(#[source] DecodeError),

    #[error("cannot decode a log record: {0}")]
    LogRecord(#[source] DecodeError),

    #[error("cannot read the log: {0}")]
    Log(#[source] LogError),

    /// Below the purge point the store is the only copy (P29).
    #[error(
        "the store is at log index {position}, but the log is purged up to {purged}: the store is older than the \
         log; restore the store that belongs to this log"
    )]
    StoreBehindLog { position: u64, purged: u64 },

    #[error(
        "the store is at log index {position}, but the log ends at {last}: the log was lost or replaced; restore \
         the log that belongs to this store"
    )]
    LogBehindStore { position: u64, last: u64 },

    #[error(
        "the store and the log do not belong together: the entry at log index {index} has term {store_term} in the \
         store and term {log_term} in the log"
    )]
    Diverged { index: u64, store_term: u64, log_term: u64 },

    #[error(
        "node {node_id} is not the only voter of this log (voters: {voters:?}), but the directory is not that of a \
         cluster's member; if a recovery was interrupted, repeat it: handfast member recover"
    )]
    Members { node_id: u64, voters: Vec<u64> },

    #[error("stopped during startup: {0}")]
    Stopped(#[source] StopReason),
}

#[derive(Debug, thiserror::Error)]
pub enum ProposeError {
    #[error("this node is not the leader{}", leader.map(|id| format!("; node {id} is")).unwrap_or_default())]
    NotLeader { leader: Option<u64> },

    #[error("a payload of {bytes} bytes exceeds the limit of {PAYLOAD_BYTES_MAX} bytes")]
    TooLarge { bytes: usize },

    #[error(
        "{bytes} bytes of the log are not yet flushed to the store (limit {UNFLUSHED_BYTES_MAX}); retry after the \
         next flush"
    )]
    Unflushed { bytes: u64 },

    #[error(transparent)]
    Stopped(StopReason),
}

#[derive(Debug, thiserror::Error)]
pub enum FlushError {
    #[error("cannot decode the flushed position: {0}")]
    Position(#[source] DecodeError),

    #[error(
        "the flushed position is at log index {position}, but the log ends at {last}: the position belongs to \
         another log"
    )]
    AheadOfLog { position: u64, last: u64 },

    #[error(transparent)]
    Stopped(StopReason),
}

#[derive(Debug, thiserror::Error)]
pub enum BarrierError {
    #[error("this node is not the leader{}", leader.map(|id| format!("; node {id} is")).unwrap_or_default())]
    NotLeader { leader: Option<u64> },

    #[error("no quorum confirmed the leadership of this node")]
    NoQuorum,

    #[error(transparent)]
    Stopped(StopReason),
}

#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    /// The change may still be committed.
    #[error("the leadership ended during the change")]
    NotLeader,

    #[error("the membership was not changed: {0}")]
    Refused(String),

    #[error(transparent)]
    Stopped(StopReason),
}
