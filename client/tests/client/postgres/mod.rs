//! Tests of transactions with a real PostgreSQL server and a scripted coordinator.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

mod joining;
mod marker;
mod statements;
mod two_phase;
mod world;
