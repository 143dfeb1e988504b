//! `handfast serve` and `handfast-coordinator serve`: the shell around the machine.
//!
//! ```text
//!  sessions, unary calls --> core thread (owns the Node and its store) --> proposer --> replica --> log thread
//!        ^                      |      ^                                                 |
//!        +------ answers -------+      +------------- committed entries <----------------+
//!                               +--> calls (drivers) --> answers back as events
//! ```
//!
//! The core thread is the only owner of state. Everything else holds channels to it; no lock is held over an await.

#![allow(missing_debug_implementations, reason = "listeners, TLS acceptors and private keys have nothing to print")]

pub mod auth;
pub mod limits;
pub mod metrics;
pub mod net;
pub mod rpc;
pub mod runtime;
pub mod storage;

pub use auth::authenticator::{Arrival, Door, Entered};
pub use rpc::remote_address::check_remote_address;
pub use rpc::session::Sessions;
pub use runtime::role::Role;
pub use runtime::wall_clock::wall_clock;
