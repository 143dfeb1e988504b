//! The result of a crash test, rendered as text, JSON and HTML.

mod cluster;
mod page;
mod timeline;

use std::path::Path;
use std::time::Duration;

use handfast_checker::history::{EventKind, Fact, History, Op};
use handfast_checker::{check_history, smallest};
use serde::Serialize;

use crate::cluster::FaultCounts;
use crate::error::CrashTestError;
use crate::settings::{Settings, Work};
use crate::supervisor::{Kills, SERVER};
use cluster::{ClusterReport, Gaps};
use timeline::Timeline;

#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// True if nothing is wrong.
    pub good: bool,
    /// The same seed kills the same processes in the same order. It does not hit them at the same point of their work.
    pub seed: u64,
    pub seconds: f64,
    pub kills: Kills,
    pub messages: usize,
    pub commits: usize,
    /// Commits whose outcome a worker did not learn.
    pub unknown: usize,
    pub dead_letters: usize,
    pub recovered: Recovered,
    /// Milliseconds from the start of a server that was killed until it served.
    pub recovery_ms: Distribution,
    /// Milliseconds from a receive to the outcome of its commit.
    pub latency_ms: Distribution,
    pub cluster: Option<ClusterReport>,
    pub verdicts: Vec<PropertyVerdict>,
    /// A minimal history that reproduces the first violation, as JSON lines.
    pub smallest: Vec<String>,
    #[serde(skip)]
    timeline: Timeline,
    #[serde(skip)]
    history: History,
}

#[derive(Debug, Clone, Serialize)]
pub struct PropertyVerdict {
    pub id: &'static str,
    pub name: &'static str,
    /// The number of checks made. 0 means that this run did not exercise the property.
    #[serde(rename = "judged")]
    pub checks: u64,
    pub wrong: Vec<String>,
}

/// What the servers recovered from their logs after being killed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Recovered {
    /// Starts after which something was in doubt.
    pub starts_in_doubt: u64,
    /// Transactions in doubt, over all starts.
    pub in_doubt: u64,
    /// Log entries that were applied again, over all starts.
    pub log_entries: u64,
}

impl Recovered {
    fn of(history: &History) -> Recovered {
        let mut all = Recovered::default();
        for event in &history.events {
            if let EventKind::Info(Fact::Recovered { in_doubt, replayed }) = &event.what {
                all.starts_in_doubt += u64::from(*in_doubt > 0);
                all.in_doubt += in_doubt;
                all.log_entries += replayed;
            }
        }
        all
    }
}

/// The distribution of some measurements; zeros if there were none.
#[derive(Debug, Clone, Copy, Default, Serialize, derive_more::Display)]
#[display("{median:.1} ms median, {p99:.1} ms p99, {longest:.1} ms max, {count} samples")]
pub struct Distribution {
    pub count: usize,
    pub median: f64,
    pub p99: f64,
    pub longest: f64,
}

impl Distribution {
    fn of(mut values: Vec<f64>) -> Distribution {
        values.sort_by(f64::total_cmp);
        let at = |part: f64| values.get(((values.len() as f64 * part) as usize).min(values.len().saturating_sub(1)));
        let value = |part: f64| at(part).copied().unwrap_or_default();
        Distribution { count: values.len(), median: value(0.5), p99: value(0.99), longest: value(1.0) }
    }
}

impl Report {
    pub(crate) fn new(
        settings: &Settings,
        history: History,
        kills: Kills,
        counts: FaultCounts,
        took: Duration,
    ) -> Report {
        let checked = check_history(&history);
        let smallest = checked.violations().next().map(|violation| smallest(&history, violation.id));
        let timeline = Timeline::of(&history);
        let count = |is_it: fn(&EventKind) -> bool| history.events.iter().filter(|event| is_it(&event.what)).count();
        let cluster = settings.cluster.map(|cluster| {
            let commits: Vec<u64> = timeline.commits.iter().map(|commit| commit.to).collect();
            let faults = timeline.downtime.get(SERVER).filter(|_| settings.work == Work::BuiltIn);
            ClusterReport { settings: cluster, counts, gaps_ms: faults.and_then(|faults| Gaps::of(faults, &commits)) }
        });
        Report {
            good: checked.is_good(),
            seed: settings.seed,
            seconds: took.as_secs_f64(),
            kills,
            messages: count(|what| matches!(what, EventKind::Ok(Op::Send { transaction: None, .. }))),
            commits: count(|what| matches!(what, EventKind::Ok(Op::Commit { .. }))),
            unknown: timeline.unknown,
            dead_letters: timeline.dead_letters,
            recovered: Recovered::of(&history),
            recovery_ms: Distribution::of(timeline.recoveries.iter().map(|interval| interval.milliseconds()).collect()),
            latency_ms: Distribution::of(timeline.commits.iter().map(|interval| interval.milliseconds()).collect()),
            cluster,
            verdicts: checked
                .verdicts
                .into_iter()
                .map(|verdict| PropertyVerdict {
                    id: verdict.id,
                    name: verdict.name,
                    checks: verdict.checks,
                    wrong: verdict.wrong,
                })
                .collect(),
            smallest: smallest.map_or_else(Vec::new, |part| part.to_text().lines().map(str::to_owned).collect()),
            timeline,
            history,
        }
    }

    pub fn is_good(&self) -> bool {
        self.good
    }

    /// Renders the report as plain text.
    pub fn text(&self) -> String {
        let Recovered { starts_in_doubt, in_doubt, log_entries } = self.recovered;
        let mut lines = vec![
            format!("seed:      {}", self.seed),
            format!("time:      {:.1} s", self.seconds),
            format!("killed:    {}", self.kills),
            format!(
                "work:      {} messages, {} commits, {} unknown outcomes, {} dead letters",
                self.messages, self.commits, self.unknown, self.dead_letters
            ),
        ];
        match &self.cluster {
            Some(cluster) => {
                lines.push(format!("cluster:   {cluster}"));
                lines.extend(cluster.gaps_ms.iter().map(|gaps| format!("gaps:      {gaps}")));
            }
            None => lines.extend([
                format!(
                    "recovered: {in_doubt} transactions in doubt after {starts_in_doubt} of the kills, {log_entries} log entries"
                ),
                format!("restart:   {}", self.recovery_ms),
            ]),
        }
        lines.extend([format!("latency:   {}", self.latency_ms), String::new()]);
        let (exercised, idle): (Vec<&PropertyVerdict>, Vec<&PropertyVerdict>) =
            self.verdicts.iter().partition(|verdict| verdict.checks > 0 || !verdict.wrong.is_empty());
        for PropertyVerdict { id, name, checks, wrong } in exercised {
            let verdict = if wrong.is_empty() { "holds".to_owned() } else { format!("VIOLATED {} times", wrong.len()) };
            lines.push(format!("{id:>4} {name:<16} {checks:>8} checks  {verdict}"));
            lines.extend(wrong.iter().take(5).map(|wrong| format!("       {wrong}")));
        }
        let idle: Vec<&str> = idle.iter().map(|verdict| verdict.id).collect();
        lines.push(format!("     not checked by this test: {}", idle.join(", ")));
        lines.push(String::new());
        if !self.smallest.is_empty() {
            lines.push("Minimal history that shows the violation:".to_owned());
            lines.extend(self.smallest.iter().cloned());
            lines.push(String::new());
        }
        lines.push(if self.good { "Everything holds." } else { "SOMETHING IS WRONG." }.to_owned());
        lines.join("\n")
    }

    /// Writes `report.txt`, `report.json`, `report.html` and `history.jsonl` into a directory.
    pub fn write(&self, directory: &Path) -> Result<(), CrashTestError> {
        let json = serde_json::to_string_pretty(self).expect("its keys are strings");
        for (name, text) in [
            ("report.txt", self.text()),
            ("report.json", json),
            ("report.html", page::page(self)),
            ("history.jsonl", self.history.to_text()),
        ] {
            let path = directory.join(name);
            std::fs::write(&path, text + "\n").map_err(CrashTestError::file(&path))?;
        }
        Ok(())
    }
}

impl std::fmt::Display for Kills {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Kills { server, while_starting, trigger, database, remote } = self;
        write!(f, "server {server} ({while_starting} during startup), trigger {trigger}, ")?;
        write!(f, "database {database}, second server {remote}")
    }
}
