//! The settings of `handfast demo`.

use std::path::PathBuf;
use std::time::Duration;

use handfast_drivers::databases::DatabaseLocation;

/// The column that the demo's own table adds to those of the file; the messages have it too.
pub const LINE: &str = "handfast_line";

#[derive(Debug, Clone)]
pub struct Settings {
    pub orders: OrderSource,
    /// The column that is added up, in exact decimals. Without a name it is `amount`, if the file has one.
    pub sum: Option<String>,
    pub ledger: LedgerChoice,
    /// PostgreSQL commits by PREPARE TRANSACTION instead of the marker row.
    pub two_phase: bool,
    /// SQL for the user's own tables, instead of a table with the file's columns.
    pub own_sql: Option<OwnSql>,
    /// The most orders in one transaction of the trigger. Without it, the number of orders decides.
    pub batch: Option<u16>,
    /// The column whose value is the order key.
    pub key: Option<String>,
    /// With one worker, the audit checks the order of all rows, and otherwise that of each key.
    pub workers: u16,
    /// Some orders fail until the demo has seen their failure. It needs the demo's own table.
    pub has_failures: bool,
    pub kills: KillPlan,
    /// Chooses the process that is killed, and the moment.
    pub seed: u64,
    /// A new directory that keeps data, database and logs.
    pub keep: Option<PathBuf>,
    /// The path of the `handfast` binary.
    pub program: PathBuf,
}

#[derive(Debug, Clone)]
pub enum OrderSource {
    /// Generated orders.
    Sample { rows: u64 },
    /// A CSV file with a header.
    Csv(PathBuf),
}

#[derive(Debug, Clone)]
pub enum LedgerChoice {
    Sqlite,
    /// The user's own database, which is not killed.
    Own(DatabaseLocation),
    /// A server that is started for the run, and killed like the other processes.
    PrivatePostgres,
}

#[derive(Debug, Clone)]
pub struct OwnSql {
    /// Run once, before the first order.
    pub create: Vec<String>,
    /// Run for each order.
    pub statements: Vec<String>,
    /// A query that returns the line number and the value to sum for each written order, in write order.
    pub audit: String,
}

#[derive(Debug, Clone, Copy)]
pub enum KillPlan {
    /// This number of kills, spread over the work.
    Count(u32),
    /// Kills for this time, while there is work.
    For(Duration),
}
