//! The simulated world: the real cores and the real log over simulated disks, databases, clients and messages, and a checker that
//! judges the outcome. Each plan gives one run on one thread, without a clock and with no randomness but the plan's seed.
//!
//! - [`plan`]: the input of a run. Its text is enough to repeat the run: a failed run prints it, and `cargo run -p
//!   handfast-simulation -- PLAN` shows that run step by step.
//! - [`world`]: the run.
//! - [`trial`]: the run, judged by the checker.
//! - [`exhaustive`]: every single crash of a scene; [`swarm`]: plans drawn from seeds.
//! - [`delivery`]: two queue managers, of which one sends to the other.
//! - [`times`]: messages for later, cancels, and sends with an id.
//! - [`pace`]: how many crash-recoveries a second are simulated.
//! - [`bequest`]: the files that one version leaves to another.
//! - [`reduce`]: makes a failed plan as small as it can.

#![cfg_attr(not(test), deny(clippy::disallowed_types, clippy::disallowed_methods, clippy::disallowed_macros))]

/// A run allocates many small pieces of memory. The C library's allocator makes it a quarter slower.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

pub mod bequest;
mod client;
mod database;
pub mod delivery;
pub mod exhaustive;
mod goods;
pub mod limits;
mod member;
mod names;
pub mod pace;
pub mod plan;
pub mod probes;
pub mod reduce;
mod server;
#[allow(clippy::disallowed_methods, reason = "runs are spread over the processors; each is on one thread")]
pub mod swarm;
pub mod times;
pub mod trial;
mod watcher;
pub mod world;
