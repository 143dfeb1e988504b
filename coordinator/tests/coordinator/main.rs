//! Tests of the coordinator's state machine: scripted scenarios and random histories.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod harness;
mod histories;
mod scenarios;
mod world;
