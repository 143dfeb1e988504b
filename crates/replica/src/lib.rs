//! Raft replication of a deterministic state machine, built on openraft and the write-ahead log in `handfast-wal`.
//!
//! A [`Replica`] takes opaque payloads, makes them durable in a total order, and applies them to a [`StateMachine`].
//! Each is applied exactly once, provided that the state machine stores [`Committed::position`] atomically with the
//! effects. A single server calls [`Replica::start`], and a member of a cluster [`Member::start`]. This crate has no
//! store and no sockets: it reaches other members through [`Peers`]. No openraft type is visible outside `raft/`.
//!
//! The path of a payload:
//! 1. [`Replica::propose`] queues it. It is not durable yet and must not be acknowledged.
//! 2. Raft assigns an index, and the log writes it in a group commit with one fsync.
//! 3. It is committed and passed to [`StateMachine::apply`]. Only now may the client get a response (G2).
//! 4. Later the store is flushed, and the server calls [`Replica::flushed`]. That position becomes the *flush mark*,
//!    which serves as the Raft snapshot: the log below it is purged, and a restart replays the log above it.

mod codec;
mod error;
mod leadership;
mod limits;
mod link;
mod membership;
pub mod offline;
mod peers;
mod raft;
mod replica;
mod startup_check;
mod state_machine;

pub use error::{
    BarrierError, ChangeError, DecodeError, FlushError, ProposeError, StartError, StateMachineError, StopReason,
};
pub use leadership::Leadership;
pub use limits::{
    ELECTION_TIMEOUTS, LOG_MEMORY_BYTES_MAX, PAYLOAD_BYTES_MAX, UNFLUSHED_BYTES_FLUSH, UNFLUSHED_BYTES_MAX,
};
pub use link::{Duplex, Link};
pub use membership::{Change, Membership, Progress};
pub use offline::CopyError;
pub use peers::{Channel, Peers};
pub use raft::{Member, MemberConfig};
#[doc(hidden)]
pub use raft::{reencode_reply, reencode_request};
pub use replica::{Replica, ReplicaConfig};
pub use state_machine::{Committed, StateMachine};
