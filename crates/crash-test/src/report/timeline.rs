//! Extracts the data for the report's charts from a history: kills, downtime and commit latencies.

use std::collections::{BTreeMap, BTreeSet};

use handfast_checker::history::{EventKind, Fact, Finding, History, Op};

use crate::remote::REMOTE;
use crate::supervisor::{DATABASE, SERVER};

/// A time interval, in microseconds since the start of the run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Interval {
    pub from: u64,
    pub to: u64,
}

impl Interval {
    pub fn milliseconds(&self) -> f64 {
        self.to.saturating_sub(self.from) as f64 / 1_000.0
    }
}

#[derive(Debug, Clone, Default)]
pub struct Timeline {
    pub end: u64,
    /// The moments of the kills, by victim: one of [`PROCESSES`].
    pub kills: BTreeMap<&'static str, Vec<u64>>,
    /// The intervals in which a server or the database was down.
    pub downtime: BTreeMap<&'static str, Vec<Interval>>,
    /// The intervals from a server's last restart until it served.
    pub recoveries: Vec<Interval>,
    /// From a receive to the outcome of its commit.
    pub commits: Vec<Interval>,
    pub unknown: usize,
    pub dead_letters: usize,
}

/// The rows of the kill chart, one per process.
pub const PROCESSES: [&str; 4] = [SERVER, "trigger", DATABASE, REMOTE];

fn row(process: &str) -> Option<&'static str> {
    PROCESSES.into_iter().find(|row| process.starts_with(row))
}

impl Timeline {
    pub fn of(history: &History) -> Timeline {
        let mut timeline = Timeline::default();
        let mut gone: BTreeMap<&str, u64> = BTreeMap::new();
        let mut starting: Option<(u64, bool)> = None;
        let mut received: BTreeMap<&str, u64> = BTreeMap::new();
        let mut committing: BTreeSet<&str> = BTreeSet::new();
        for event in &history.events {
            let (at, process) = (event.at, event.process.as_str());
            if !matches!(event.what, EventKind::Audit(_)) {
                timeline.end = timeline.end.max(at);
            }
            match &event.what {
                EventKind::Info(Fact::Crashed { .. }) => {
                    row(process).into_iter().for_each(|row| timeline.kills.entry(row).or_default().push(at));
                }
                EventKind::Info(Fact::Unavailable) => drop(gone.insert(process, at)),
                EventKind::Info(Fact::Available) => {
                    if let (Some(from), Some(row)) = (gone.remove(process), row(process)) {
                        timeline.downtime.entry(row).or_default().push(Interval { from, to: at });
                    }
                }
                // The first start of a run recovers nothing.
                EventKind::Invoke(Op::Start) if process == SERVER => starting = Some((at, starting.is_some())),
                EventKind::Ok(Op::Start) if process == SERVER => {
                    if let Some((from, true)) = starting {
                        timeline.recoveries.push(Interval { from, to: at });
                    }
                }
                EventKind::Ok(Op::Receive { transaction: Some(transaction), message: Some(_), .. }) => {
                    received.insert(transaction, at);
                }
                EventKind::Invoke(Op::Commit { transaction }) => drop(committing.insert(transaction)),
                EventKind::Ok(Op::Commit { transaction }) => {
                    committing.remove(transaction.as_str());
                    let from = received.get(transaction.as_str()).copied();
                    timeline.commits.extend(from.map(|from| Interval { from, to: at }));
                }
                EventKind::Fail(Op::Commit { transaction }) => drop(committing.remove(transaction.as_str())),
                EventKind::Audit(Finding::DeadLetters { dead_letters }) => timeline.dead_letters += dead_letters.len(),
                _ => {}
            }
        }
        timeline.unknown = committing.len();
        timeline
    }
}
