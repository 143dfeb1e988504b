//! Integration tests of a single-member replica, through its public API.

#![allow(clippy::unwrap_used, reason = "a helper of a test fails as the test does")]

mod crashes;
mod lifecycle;
mod recorder;
