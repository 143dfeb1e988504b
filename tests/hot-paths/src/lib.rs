//! Microbenchmarks of the state machines, the codec and the log. They run in memory, so they show the CPU cost of a
//! message without network or disk I/O.
//!
//! `cargo bench -p handfast-hot-paths` measures time and needs an idle host. `tests/instructions.rs` counts
//! instructions, which do not depend on load, and compares them with `instructions.toml`.

mod member;
mod path;

pub use path::Path;
