//! Extracts the data for the report's charts from a history: kills, downtime and commit latencies.

use std::collections::BTreeMap;

use handfast_checker::history::{EventKind, Fact, Finding, History, Op};

use crate::remote::REMOTE;
use crate::stage::{DATABASE, SERVER};

/// A time interval, in microseconds since the start of the run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span {
    pub from: u64,
    pub to: u64,
}

impl Span {
    pub fn milliseconds(&self) -> f64 {
        self.to.saturating_sub(self.from) as f64 / 1_000.0
    }
}

#[derive(Debug, Clone, Default)]
pub struct Timeline {
    pub end: u64,
    /// The moments of the kills, by victim: one of [`LANES`].
    pub kills: BTreeMap<&'static str, Vec<u64>>,
    /// The intervals in which a server or the database was down.
    pub away: BTreeMap<&'static str, Vec<Span>>,
    /// The intervals from a server's last restart until it served.
    pub recoveries: Vec<Span>,
    /// From a receive to the outcome of its commit.
    pub commits: Vec<Span>,
    pub unknown: usize,
    pub dead_letters: usize,
}

/// The rows of the kill chart, one per process.
pub const LANES: [&str; 4] = [SERVER, "trigger", DATABASE, REMOTE];

fn lane(process: &str) -> Option<&'static str> {
    LANES.into_iter().find(|lane| process.starts_with(lane))
}

impl Timeline {
    pub fn of(history: &History) -> Timeline {
        let mut timeline = Timeline::default();
        let mut gone: BTreeMap<&str, u64> = BTreeMap::new();
        let mut starting: Option<(u64, bool)> = None;
        let mut received: BTreeMap<&str, u64> = BTreeMap::new();
        let mut committing: BTreeMap<&str, &str> = BTreeMap::new();
        for event in &history.events {
            let (at, process) = (event.at, event.process.as_str());
            if !matches!(event.what, EventKind::Audit(_)) {
                timeline.end = timeline.end.max(at);
            }
            match &event.what {
                EventKind::Info(Fact::Crashed { .. }) => {
                    lane(process).into_iter().for_each(|lane| timeline.kills.entry(lane).or_default().push(at));
                }
                EventKind::Info(Fact::Away) => drop(gone.insert(process, at)),
                EventKind::Info(Fact::Back) => {
                    if let (Some(from), Some(lane)) = (gone.remove(process), lane(process)) {
                        timeline.away.entry(lane).or_default().push(Span { from, to: at });
                    }
                }
                // The first start of a run recovers nothing.
                EventKind::Invoke(Op::Start) if process == SERVER => starting = Some((at, starting.is_some())),
                EventKind::Ok(Op::Start) if process == SERVER => {
                    if let Some((from, true)) = starting {
                        timeline.recoveries.push(Span { from, to: at });
                    }
                }
                EventKind::Ok(Op::Receive { transaction: Some(transaction), message: Some(_), .. }) => {
                    received.insert(transaction, at);
                }
                EventKind::Invoke(Op::Commit { transaction }) => drop(committing.insert(process, transaction)),
                EventKind::Ok(Op::Commit { transaction }) => {
                    committing.remove(process);
                    let from = received.get(transaction.as_str()).copied();
                    timeline.commits.extend(from.map(|from| Span { from, to: at }));
                }
                EventKind::Fail(Op::Commit { .. }) => drop(committing.remove(process)),
                EventKind::Audit(Finding::DeadLetters { letters }) => timeline.dead_letters += letters.len(),
                _ => {}
            }
        }
        timeline.unknown = committing.len();
        timeline
    }
}
