//! The settings of a crash test.

use std::path::PathBuf;
use std::time::Duration;

use handfast_drivers::databases::DatabaseLocation;
use serde::Serialize;

/// The user's choices for a crash test.
#[derive(Debug, Clone)]
pub struct Settings {
    pub work: Work,
    /// A command line that runs instead of the built-in trigger.
    pub worker: Option<String>,
    /// Without a database, the run makes a SQLite one in its directory.
    pub database: Option<DatabaseLocation>,
    /// The database commits in two phases in place of the marker row.
    pub two_phase: bool,
    /// The text of a dialect file, for a database behind ODBC.
    pub dialect: Option<String>,
    /// The number of concurrent transactions. With one worker, the order of all messages is checked.
    pub workers: u16,
    /// The most messages in one transaction of the built-in trigger.
    pub batch: u16,
    /// The generated orders have this many order keys, and the order of each key is checked.
    pub keys: Option<u32>,
    pub kills: u32,
    /// Replaces the single server. The trigger is then left running, so that its gaps show the failovers.
    pub cluster: Option<ClusterSettings>,
    /// About one in this many messages is moved to the queue `by-hand` instead of being forwarded.
    pub reject_one_in: Option<u32>,
    /// Enables and checks the journal of the input queue.
    pub journal: bool,
    /// The input messages ask for these acknowledgments, which are checked.
    pub acknowledge: Option<handfast_protocol::Acknowledge>,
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

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct ClusterSettings {
    /// 3, 5 or 7.
    pub members: u8,
    pub fault: Fault,
    /// `None` keeps the members' default.
    #[serde(skip)]
    pub election_timeout: Option<Duration>,
}

/// What happens to the leader of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, derive_more::Display)]
#[serde(rename_all = "kebab-case")]
#[display("{}", self.name())]
pub enum Fault {
    /// SIGKILL, and a restart.
    Kill,
    /// SIGSTOP, and later SIGCONT.
    Stop,
    /// No bytes pass between the leader and the other members. Clients still reach it.
    Partition,
    /// Like a partition, in one direction.
    OneWay,
}

impl Fault {
    pub const ALL: [Fault; 4] = [Fault::Kill, Fault::Stop, Fault::Partition, Fault::OneWay];

    pub fn name(self) -> &'static str {
        match self {
            Fault::Kill => "kill",
            Fault::Stop => "stop",
            Fault::Partition => "partition",
            Fault::OneWay => "one-way",
        }
    }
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
