//! Converts between the protobuf messages and the state machine's types, and validates client input.
//!
//! `request`, `response` and `refusal` each have a flat, exhaustive match. The conversions that they call are in one
//! module per feature, such as `sending` or `dead_letters`.

mod access;
mod audit;
mod branches;
mod dead_letters;
pub(crate) mod deliveries;
mod directory;
mod inspection;
mod issuers;
mod queues;
mod receiving;
mod refusal;
mod remotes;
mod request;
mod resources;
mod response;
pub(super) mod script;
mod selectors;
mod sending;
mod stalls;
mod topics;
mod transactions;

pub use inspection::{ConnectionQuery, ConnectionRequest};
pub(super) use inspection::{encode_connection, encode_held};
pub use issuers::OidcRequest;
pub(super) use issuers::{encode_issuer, issuer_change};
pub(super) use receiving::encode_key;
pub use refusal::{malformed, refusal, refused, stopping};
pub use request::{ArchiveRequest, ClusterRequest, Decoded, request};
pub use resources::{NewOutbox, NewResource};
pub use response::reply;
pub use selectors::check_selectors;

/// The maximum number of transactions or branches in one page of a list.
const PAGE_MAX: usize = 1000;
