//! Integration tests of the client and the coordinator's driver against a real MariaDB server.

#![allow(clippy::unwrap_used, reason = "in a test")]

mod balancer;
mod batches;
mod chains;
mod client;
mod coordinator;
mod two_phase;
mod values;
mod world;
