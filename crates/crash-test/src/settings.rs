//! The settings of a crash test.

use std::path::PathBuf;

use handfast_drivers::databases::Named;

/// The user's choices for a crash test.
#[derive(Debug, Clone)]
pub struct Settings {
    pub work: Work,
    /// A program with its arguments that does the trigger's work in its place.
    pub worker: Option<String>,
    /// Without a database, the run makes a SQLite one in its directory.
    pub database: Option<Named>,
    /// PostgreSQL commits by PREPARE TRANSACTION in place of the marker row.
    pub two_phase: bool,
    /// Messages that are worked on at a time. With one worker the order is strict, and the checker judges it.
    pub workers: u16,
    pub kills: u32,
    /// About one message in so many moves to the queue `by-hand`, in place of being sent on.
    pub reject_one_in: Option<u32>,
    /// The queue of the orders keeps a journal, and the checker judges it.
    pub journal: bool,
    /// The orders are sent on to a queue of a second server, which is killed too.
    pub remote: bool,
    /// Chooses the processes to kill, and the moments.
    pub seed: u64,
    /// A shell command that crashes the database and starts it again; without one it is left alone.
    pub crash_database: Option<String>,
    /// The handfast program.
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
    /// Orders that are made up go through a database to a next queue.
    BuiltIn,
    /// The user's own trigger file, and the CSV file whose rows become the messages of its queue.
    Own { trigger: PathBuf, csv: PathBuf },
}
