//! Tests of the queue state machine and its leader.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod leader;
mod state;
mod watched;
