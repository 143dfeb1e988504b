//! Store-and-forward scheduling: decides when to connect to each remote, and which messages to send next.
//!
//! The [`Forwarder`] lives for one leadership. It has no access to messages, the store, sockets or a clock. The leader in
//! `handfast-state-machine` calls it and reads the messages, and `handfast-server` owns the connections.
//!
//! ```text
//! link:   away --due--> connecting --attached--> connected --lost--> away
//!         quiet --fetch--> away: a remote without an address is connected over its own session
//!
//! queue:  opening --opened--> open --backpressure--> halted --last response--> waiting --backoff--> opening
//! ```

#![cfg_attr(not(test), deny(clippy::disallowed_types, clippy::disallowed_methods, clippy::disallowed_macros))]

mod forwarder;
mod limits;
mod link;
mod outgoing_stream;

#[cfg(test)]
mod forwarder_test;

pub use forwarder::{Forwarder, NextDelivery};
pub use limits::{DELIVERY_MESSAGES, UNANSWERED_MAX};
pub use link::{DeliveryOutcome, DeliveryResponse, LinkView, Peer, Phase};
pub use outgoing_stream::{SentDelivery, StreamId};
