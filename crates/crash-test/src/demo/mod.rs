//! The main job, with an audit. Each row of an orders file is sent to a queue. Then a trigger receives it, writes it to a
//! database and sends it on, all in one transaction. Meanwhile server, import, trigger and database are killed with SIGKILL. At
//! the end an audit looks at the database and at the queues.
//!
//! - [`Settings`]: the orders, the database and the number of kills.
//! - [`run`]: a run, from an empty directory to the [`Audit`]. `processes` starts and kills the processes, `kill_schedule`
//!   chooses the moments.
//!
//! `handfast demo` runs it. `handfast crash-test` checks more, with a history of all requests and answers.

mod audit;
mod decimal;
mod kill_schedule;
mod ledger;
mod orders;
mod processes;
mod run;
mod run_directory;
mod settings;

pub use anyhow::Error;
pub use audit::Audit;
pub use run::{Progress, run};
pub use settings::{KillPlan, LedgerChoice, OrderSource, OwnSql, Settings};
