//! Users, groups, their keys, and their rights on each queue: the durable state, which only commands of the log change.
//!
//! The machine asks [`State`] before it does anything for a user. The shell looks keys up in a copy. Keys come here as hashes:
//! nothing in this crate computes one, and no key is stored (S14).

#![cfg_attr(not(test), deny(clippy::disallowed_types, clippy::disallowed_methods, clippy::disallowed_macros))]

mod codec;
mod command;
pub mod limits;
mod record;
mod request;
mod state;

pub use codec::{Unreadable, decode_command, encode_command};
pub use command::{Command, Done, Refused};
pub use record::{Key, KeyHash, Kind, Line, Member, NewKey, On};
pub use request::{Answer, KeyView, MemberView, Request, RightsView};
pub use state::State;
