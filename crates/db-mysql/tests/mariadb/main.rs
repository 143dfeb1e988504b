//! Both sides of a transaction at a real MariaDB.

#![allow(clippy::unwrap_used, reason = "in a test")]

mod balancer;
mod client;
mod coordinator;
mod values;
mod world;
