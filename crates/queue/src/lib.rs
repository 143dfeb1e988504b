//! The queue manager's core: queues, messages and transaction branches as a deterministic state machine.
//!
//! [`state`] is the durable half. It changes only by applying [`Command`]s from the log to a [`handfast_store::Store`].
//! [`leader`] is the volatile half and runs only on the leader: it tracks active branches, locks and waiting receives,
//! validates requests against the state, and proposes commands. This crate performs no I/O, reads no clock, and does
//! not depend on RocksDB, Raft, sockets or the coordinator.

#![cfg_attr(not(test), deny(clippy::disallowed_types, clippy::disallowed_methods, clippy::disallowed_macros))]

mod boundaries;
mod codec;
pub mod command;
mod digest;
mod ids;
pub mod leader;
pub mod limits;
mod load;
mod order_key;
pub mod orphans;
mod pending;
mod protection;
mod record;
pub mod remote;
pub mod replay;
pub mod state;
mod tally;
pub mod tombstone;
pub mod topic;

pub use codec::{CommandUnreadable, decode_command, decode_pending_command, encode_command, encode_pending_command};
pub use command::{Blame, Body, Command, Done, ForeignCommand, Moved, Once, OutgoingMessage, Refused, Work};
pub use handfast_protocol::SettingsInForce;
pub use ids::{BodyId, GroupId, MessageKey, QueueId, StageId};
pub use load::{Load, Loads};
pub use order_key::{KeyHash, QueueKey, Turn};
pub use pending::{ClientId, PendingCommand, Sender};
pub use protection::{SignatureCheck, Unprotected};
pub use record::{Actor, Grouping, MarkedQueue, More, OldPosition, QueueRecord, SendRow, Status, StoredMessage};
pub use tally::Tally;
