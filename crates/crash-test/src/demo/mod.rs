//! `handfast demo`: moves orders from a file into a database while processes are killed, then audits the result.
//!
//! Each row of the file is sent to a queue. A trigger receives the order, writes it to a database and forwards it, all
//! in one transaction. Meanwhile the server, the import, the trigger and the database are killed with SIGKILL. [`run`]
//! takes the [`Settings`] and returns the [`Audit`].
//!
//! `handfast crash-test` checks more properties, using a history of all requests and responses.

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
