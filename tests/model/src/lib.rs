//! The protocol of `docs/protocol.md` as a model that is small enough to be explored completely: every order of messages, every
//! loss and copy of them, every crash of a configuration. It shares no code with the cores. So an error that it finds is an error
//! of the rules. The simulation tests the code.
//!
//! There are two models. [`delivery`] has the rules for messages on their way to another queue manager, and says itself
//! what it leaves out. Everything else here is [`Protocol`], the model of how a transaction ends.
//!
//! [`Protocol`] has one transaction. That is enough, because ids are never used twice (P1): a late message of an old transaction
//! cannot touch a new one. Every message names its branch and its question (D5). The code has to ensure that no answer is taken
//! for the answer to another question.
//!
//! - [`Protocol`]: the model. It consists of a [`Configuration`] and, in tests of the properties themselves, a [`Mistake`].
//! - [`state`]: the state of all parties, a few bytes each, with durable and volatile parts.
//! - `coordinator`, `apply`, `client`, `branch`, `last_resource`: the parties. `deposed`: a leader that goes on after its time.
//!   `stranger`: somebody who pretends to be the client. `faults`: crashes and changes of the leader.
//! - [`properties`]: the rules that every state must keep, and the rare states that must be reached.
//!
//! Left out: time (P4, P8's five seconds, D6's minute: every timeout may come at any moment), copies and attaching (P3), slots
//! (P9), held sends (P10), the order of several transactions (P19), heuristic outcomes and operators (P16), the clearing of
//! marker rows (P14), queues (P22 to P27) and the bytes of log and store (P28 to P31).

#![cfg_attr(not(test), deny(clippy::disallowed_types, clippy::disallowed_methods, clippy::disallowed_macros))]

mod action;
mod apply;
mod branch;
mod client;
mod configuration;
pub mod configurations;
mod coordinator;
pub mod delivery;
mod deposed;
mod faults;
mod last_resource;
mod mistake;
pub mod properties;
mod protocol;
mod settling;
pub mod state;
mod stranger;

pub use action::Action;
pub use configuration::{Configuration, Kind};
pub use mistake::Mistake;
pub use protocol::Protocol;
