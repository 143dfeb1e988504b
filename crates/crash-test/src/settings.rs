//! The settings of a crash test.

use std::path::PathBuf;

use handfast_drivers::databases::DatabaseLocation;

/// The user's choices for a crash test.
#[derive(Debug, Clone)]
pub struct Settings {
    pub work: Work,
    /// A command line that runs instead of the built-in trigger.
    pub worker: Option<String>,
    /// Without a database, the run makes a SQLite one in its directory.
    pub database: Option<DatabaseLocation>,
    /// PostgreSQL commits by PREPARE TRANSACTION in place of the marker row.
    pub two_phase: bool,
    /// The number of concurrent transactions. With one worker, ordering is strict and is checked.
    pub workers: u16,
    /// The most messages in one transaction of the built-in trigger.
    pub batch: u16,
    /// The generated orders have this many order keys, and the order of each key is checked.
    pub keys: Option<u32>,
    pub kills: u32,
    /// About one in this many messages is moved to the queue `by-hand` instead of being forwarded.
    pub reject_one_in: Option<u32>,
    /// Enables and checks the journal of the input queue.
    pub journal: bool,
    /// The orders are sent on to a queue of a second server, which is killed too.
    pub remote: bool,
    /// Chooses the processes to kill, and the moments.
    pub seed: u64,
    /// A shell command that crashes the database and starts it again; without one it is left alone.
    pub crash_database: Option<String>,
    /// The path of the `handfast` binary.
    pub program: PathBuf,
    /// The directory for everything that the run keeps. It must be empty or not exist yet.
    pub directory: PathBuf,
}

/// Draws a seed that is short enough to be typed.
pub fn draw_seed() -> u64 {
    fastrand::u64(..1_000_000)
}

/// The trigger of a run and its messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Work {
    /// Generated orders are written to a database and forwarded to another queue.
    BuiltIn,
    /// The user's own trigger file, and the CSV file whose rows become the messages of its queue.
    Own { trigger: PathBuf, csv: PathBuf },
}
