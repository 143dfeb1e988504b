//! Client-side benchmarks of a running server, compared with the fsync throughput of its disk.
//!
//! A run measures the disk's limit ([`measure_disk`]), creates and preloads its queues and tables ([`Fixture`]), runs
//! the load ([`run_load`]), and removes everything it created, even after an error.

mod compared;
mod disk_limit;
mod display;
mod error;
mod figures;
mod ground;
mod ledger;
mod limits;
mod load;
mod noise;
mod recorder;
mod rival;
mod rival_sqlite;
mod work;

pub use compared::Compared;
pub use disk_limit::{DiskLimit, measure_disk};
pub use display::Display;
pub use error::{BenchError, DiskLimitError};
pub use figures::Figures;
pub use ground::Ground;
pub use ledger::{Database, Ledger};
pub use limits::{COMPARISONS_MAX, CONCURRENCY_MAX, SECONDS_MAX, WINDOW_MAX};
pub use load::{Load, LoadClient, Measured, run_load};
pub use rival::{Rival, Rivalry, describe};
pub use rival_sqlite::SqliteRival;
pub use work::Kind;
