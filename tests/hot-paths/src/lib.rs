//! The hot paths of the cores, the codec and the log, each in memory and without waiting. They show the processor time of a
//! message without the network, the store's files and the disk.
//!
//! `cargo bench -p handfast-benches` measures their time (on a quiet machine, please); `tests/instructions.rs` counts their
//! instructions, which are the same on a busy one, and compares them with `instructions.toml`.

mod member;
mod path;

pub use path::Path;
