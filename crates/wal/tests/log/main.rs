//! Integration tests of the write-ahead log. They compare the log with a model, on a simulated disk that crashes and
//! fails, and on real disks.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod blocking_disk;
mod corruption;
mod crash;
mod faults;
mod inline;
mod manual_driver;
mod model;
mod power;
mod real_disk;
mod rewrite;
mod script;
mod segments;
mod simulated_disk;
mod syscalls;
mod workload;
mod writer;
