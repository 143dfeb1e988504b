//! Tests of the client library, against a scripted server and real databases.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod cluster;
mod combined;
mod exports;
mod names;
mod peek;
mod postgres;
mod scripted;
mod sender;
mod session;
mod sqlite;
mod transaction;
mod upgrade;
mod within;
