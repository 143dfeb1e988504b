//! The command line as its users meet it: the real program, a real server, whole outputs.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

#[path = "../harness/mod.rs"]
mod harness;
#[path = "../harness/session.rs"]
mod session;

mod backup;
mod browser;
mod compatibility;
mod connections;
mod dead_letter;
mod door;
mod grpc_tools;
mod import;
mod later;
mod messages;
mod metrics;
mod network;
mod nginx;
mod outgoing;
mod queue;
mod remote;
mod resource;
mod resource_at_terminal;
mod serve;
mod service;
mod settings;
mod signals;
mod start;
mod terminal;
mod tls;
mod transaction;
mod usage;
