//! Explores every state of the protocol models.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod configurations;
mod delivery;
mod dependents;
mod early;
mod envelopes;
mod exploration;
mod holds;
mod keys;
mod leaders;
mod mutants;
mod network;

/// Each state takes a few small pieces of memory, which this allocator handles faster.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
