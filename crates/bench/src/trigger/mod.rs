//! `handfast bench compare trigger`: a real trigger process beside a table queue and the bare row changes.
//!
//! Every side gets new tables and the same backlog of orders. It works until the backlog is empty or the time is up,
//! and what it has left in the tables and queues is then verified.

mod baseline;
mod meter;
mod mysql;
mod postgres;
mod process;
mod sqlite;
mod tables;
mod verify;
mod workload;

pub use baseline::Baseline;
pub use meter::Throughput;
pub use process::TriggerProcess;
pub use tables::Tables;
pub use workload::Workload;
