//! The integration with openraft: its storage, state machine and network traits, and its configuration.
//!
//! ```text
//!  Replica -> openraft core -> LogStore  -> LogWriter (group commit: write, fsync, callback)
//!                 |            LogReader <- LogWriter (cache or segment file)
//!                 +----------> StateMachineAdapter -> the server's StateMachine
//! ```
//!
//! A [`Member`] of a cluster adds `member_network` and `service`, the two ends of the Raft protocol, and `tenure`, which
//! decides when a Raft leader may serve.
//!
//! openraft sees a storage or state machine failure only as an I/O error, and stops. [`FirstFailure`] keeps the typed
//! cause, which `replica.rs` reports.

mod connection;
mod failure;
mod inline_sync;
mod log_reader;
mod log_store;
mod member;
mod member_network;
#[cfg(test)]
mod members_test;
mod node;
mod record;
mod requests;
mod retention;
mod service;
mod settings;
mod snapshot;
mod state_machine_adapter;
mod tenure;
mod type_config;
mod unflushed;

pub(crate) use failure::FirstFailure;
pub(crate) use log_store::LogStore;
pub use member::{Member, MemberConfig};
pub(crate) use member_network::MemberNetwork;
pub(crate) use node::Node;
pub(crate) use openraft::Config;
pub(crate) use record::{entry_from_log, log_index};
pub use requests::{reencode_reply, reencode_request};
pub(crate) use settings::settings;
pub(crate) use snapshot::mark_at;
pub(crate) use state_machine_adapter::StateMachineAdapter;
pub(crate) use tenure::Tenures;
pub(crate) use type_config::{FlushMark, LogId};
pub(crate) use unflushed::Unflushed;
