//! End-to-end tests: real server processes, driven by the CLI, by HTTP and by the Rust client.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]
#![recursion_limit = "256"]

mod audit;
mod bench;
mod cli;
mod clocks;
mod cluster;
mod combined;
mod connectors;
mod coordinator;
mod crash_points;
mod crash_test;
mod dependents;
mod directory;
mod express;
mod figures;
mod harness;
mod http;
mod in_process;
mod later_sends;
mod odbc;
mod oidc;
mod operation;
mod outbound_proxy;
mod outbox;
mod passing_on;
mod pressure;
mod protection;
mod reference;
mod savepoints;
mod script;
mod selectors;
mod topics;
mod trigger;
mod upgrade;
mod wire_versions;
mod worker;
mod xa;
