//! The queue manager's shell. It connects the pure cores with the disk, the network and the user.
//!
//! An application can embed it: [`server::Server`]. Set an allocator there that is quick with small pieces of memory, as the
//! programs of this package do.

pub mod cli;
pub mod server;

pub use handfast_store_rocksdb as store;
pub use handfast_trigger::runner as trigger;

/// Benchmarks of a running server.
pub mod bench {
    pub use handfast_bench::*;

    pub use crate::cli::ServerPlace;
}

// A build with the mutants' mistakes must never become a program that serves.
const _: () = assert!(
    !handfast_state_machine::MISTAKES_BUILT_IN,
    "the mistakes of tests/proof/simulation/mutants are for its tests alone"
);
