//! Tests of transactions with a SQLite file and a scripted coordinator (P3, P6, P11-P13, P15, P21, P22).

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

mod delegated;
mod transactions;
mod world;
