//! Drives the state machine as the server does. The tests supply requests, commit log entries and respond for
//! resources.

#![allow(clippy::unwrap_used, reason = "in a test")]

mod abandoned;
mod audit;
mod chains;
mod cluster;
mod codec;
mod combined;
mod conditions;
mod configure;
mod dependents;
mod directory;
mod early;
mod epochs;
mod express;
mod foreign;
mod held_commits;
mod issuers;
mod later_sends;
mod limits;
mod marker;
mod one_log;
mod protection;
mod recent_commits;
mod remotes;
mod rights;
mod topics;
mod users;
mod world;
