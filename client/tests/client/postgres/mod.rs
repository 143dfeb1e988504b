//! Transactions with a real PostgreSQL, against a coordinator whose answers are scripted.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

mod joining;
mod marker;
mod statements;
mod two_phase;
mod world;
