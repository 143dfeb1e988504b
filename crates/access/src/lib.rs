//! Access control: users, groups, API keys, signing keys, certificate bindings and permissions. The state is durable and changes only
//! through log commands.
//!
//! The leader consults [`State`] to authorize each request, and the server authenticates clients against a copy of it.
//! This crate sees only the hashes of keys; no key is ever stored (S14).

#![cfg_attr(not(test), deny(clippy::disallowed_types, clippy::disallowed_methods, clippy::disallowed_macros))]

mod codec;
mod command;
mod issuer;
pub mod limits;
mod record;
mod request;
mod state;

pub use codec::{Unreadable, decode_command, encode_command};
pub use command::{Command, Done, Refused};
pub use issuer::{Account, CLIENT_PREFIX, Grantee, GroupsClaim, Identity, Issuer, IssuerChange, IssuerSettings};
pub use record::{Grant, Key, KeyHash, Kind, Member, NewKey, On, SigningKey};
pub use request::{KeyView, MemberView, Request, Response, RightsView, SigningKeyView};
pub use state::State;
