//! `handfast crash-test --plan`: tests an application that knows nothing of the test. It runs the same input without
//! faults and with kills, and compares the results.
//!
//! - [`Plan`]: the plan file, with the input and the definitions that it names (`file`, `files`).
//! - `system`: the `servers`, `databases` and `programs` of one run, which `setup` starts empty.
//! - `faults` chooses the kills, and `kill` makes one.
//! - `results` reads what a run has stored, and `compare` finds the differences.
//! - [`run`]: all runs of a test, and their [`Report`].
//!
//! Every run sends the input in the same rounds, and waits until each is processed. A round has at most one kill, so
//! the first round whose result is wrong names the cause.

mod compare;
mod databases;
mod faults;
mod file;
mod files;
mod kill;
mod limits;
mod movement;
mod programs;
mod report;
mod results;
mod run;
mod servers;
mod setup;
mod system;

pub use file::PlanFile;
pub use files::{BadPlan, Plan};
pub use report::{Report, Verdict};
pub use run::{Options, Progress, run};

/// Why a run has ended early.
#[derive(Debug)]
enum Problem {
    /// Messages wait, and nothing happens.
    Stalled(String),
    /// The result varies without faults.
    Unstable(Vec<compare::Unstable>),
    Other(anyhow::Error),
}

impl<E: Into<anyhow::Error>> From<E> for Problem {
    fn from(error: E) -> Problem {
        Problem::Other(error.into())
    }
}
