//! Model checking of the protocol in docs/internals/protocol.md with Stateright. The models are small enough to explore
//! every message order, loss, duplication and crash. They share no code with the implementation, so a violation here is
//! a flaw in the rules; the simulation tests the code.
//!
//! [`delivery`] models forwarding to another queue manager, [`envelopes`] the same over routers, [`keys`] a queue that
//! keeps the order of each key, [`leaders`] a cluster with two leaders at once, [`early`] a transaction that a
//! framework commits, [`dependents`] one in three processes, and [`holds`] the order and visibility of two commits at
//! another queue manager. The rest of the crate is [`Protocol`], the model of atomic commit.
//! One transaction is enough, because ids are never reused (P1) and every message names its branch and request (D5).
//! The implementation must ensure that a response is never matched to the wrong request.
//!
//! - [`Protocol`]: a [`Configuration`] and, to test the properties themselves, an optional [`Mutant`].
//! - [`state`]: the durable and volatile state of all parties.
//! - `coordinator`, `apply`, `client`, `branch`, `last_resource`: the parties. `deposed`: a stale leader. `impostor`: a
//!   session that pretends to be the client. `faults`: crashes and leader changes.
//! - [`properties`]: the invariants, and the rare states that must be reachable.
//!
//! Not modelled: time (any timeout may fire at any moment; P4, P8, D6), copies and attachment (P3), slots (P9), held
//! sends (P10), ordering across transactions (P19), heuristic outcomes and operators (P16), clearing of marker rows
//! (P14), queues (P22 to P27), and the storage formats (P28 to P31).

#![cfg_attr(not(test), deny(clippy::disallowed_types, clippy::disallowed_methods, clippy::disallowed_macros))]

mod action;
mod apply;
mod branch;
mod client;
mod configuration;
pub mod configurations;
mod coordinator;
pub mod delivery;
pub mod dependents;
mod deposed;
pub mod early;
pub mod envelopes;
mod faults;
pub mod holds;
mod impostor;
pub mod keys;
mod last_resource;
pub mod leaders;
mod liveness;
mod mutant;
pub mod properties;
mod protocol;
pub mod state;

pub use action::Action;
pub use configuration::{Configuration, Kind};
pub use mutant::Mutant;
pub use protocol::Protocol;
