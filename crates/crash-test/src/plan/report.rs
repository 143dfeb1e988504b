//! The report of a test with a plan, as text and as JSON.

use std::fmt;
use std::path::Path;

use serde::Serialize;

use super::compare::{Difference, OutOfOrder, Unstable};
use super::limits::ROWS_SHOWN;
use crate::error::CrashTestError;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Passed,
    Failed,
    /// The test says nothing about the application's behaviour under kills.
    #[default]
    Inconclusive,
}

#[derive(Debug, Default, Serialize)]
pub struct Report {
    pub verdict: Verdict,
    pub(super) seed: u64,
    pub(super) seconds: f64,
    pub(super) messages: usize,
    pub(super) runs: u32,
    pub(super) restarts: u32,
    pub(super) results: Vec<ResultSize>,
    pub(super) kills: Vec<Kill>,
    pub(super) nearest_kills: Vec<usize>,
    pub(super) differences: Vec<Difference>,
    pub(super) unstable: Vec<Unstable>,
    pub(super) dead_letter_causes: Vec<String>,
    pub(super) problem: Option<String>,
    pub(super) output: Vec<Output>,
}

#[derive(Debug, Serialize)]
pub(super) struct ResultSize {
    pub result: String,
    pub rows: usize,
}

#[derive(Debug, Serialize, derive_more::Display)]
#[display("kill {number}: {} {moment}, during {input}", processes.join(", "))]
pub struct Kill {
    pub(super) number: usize,
    pub(super) run: u32,
    pub(super) processes: Vec<String>,
    pub(super) moment: String,
    pub(super) input: String,
}

#[derive(Debug, Serialize)]
pub(super) struct Output {
    pub program: String,
    pub text: String,
}

impl Report {
    pub(super) fn new(seed: u64, messages: usize) -> Report {
        Report { seed, messages, ..Report::default() }
    }

    /// Writes `report.txt` and `report.json`.
    pub fn write(&self, directory: &Path) -> Result<(), CrashTestError> {
        let json = serde_json::to_string_pretty(self).expect("all keys are strings");
        for (name, text) in [("report.txt", self.to_string()), ("report.json", json + "\n")] {
            std::fs::write(directory.join(name), text).map_err(CrashTestError::file(directory.join(name)))?;
        }
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { seed, seconds, messages, runs, restarts, .. } = self;
        let (headline, kills) = (self.headline(), self.kills.len());
        writeln!(f, "{headline}\n\nseed {seed}, messages {messages}, runs {runs}, kills {kills}, {seconds:.0} s")?;
        if self.verdict == Verdict::Passed {
            self.results.iter().try_for_each(|ResultSize { result, rows }| writeln!(f, "{rows:>8}  {result}"))?;
        }
        if *restarts > 0 {
            writeln!(f, "Programs that exited after the kill of another process were restarted ({restarts} in all).")?;
        }
        self.differences.iter().try_for_each(|difference| write!(f, "\n{difference}"))?;
        self.unstable.iter().try_for_each(|unstable| write!(f, "\n{unstable}"))?;
        let nearest: Vec<&Kill> = self.kills.iter().filter(|kill| self.nearest_kills.contains(&kill.number)).collect();
        if let Some(first) = nearest.first() {
            writeln!(f, "\nThe nearest kill{}, in run {}:", if nearest.len() > 1 { "s" } else { "" }, first.run)?;
            nearest.iter().try_for_each(|kill| writeln!(f, "  {kill}"))?;
        }
        if !self.dead_letter_causes.is_empty() {
            writeln!(f, "\nThe causes of dead letters:")?;
            self.dead_letter_causes.iter().take(ROWS_SHOWN).try_for_each(|cause| indented(f, cause))?;
        }
        for Output { program, text } in &self.output {
            writeln!(f, "\nThe last output of {program}:")?;
            indented(f, if text.is_empty() { "(none)" } else { text })?;
        }
        Ok(())
    }
}

impl Report {
    fn headline(&self) -> String {
        match (self.verdict, &self.problem) {
            (Verdict::Passed, _) => "PASSED: the results are the same with and without kills.".to_owned(),
            (Verdict::Failed, None) => "FAILED: the kills have changed the results.".to_owned(),
            (Verdict::Failed, Some(problem)) => format!("FAILED: {problem}."),
            (Verdict::Inconclusive, None) => "INCONCLUSIVE: the results vary without any kill.".to_owned(),
            (Verdict::Inconclusive, Some(problem)) => format!("INCONCLUSIVE: {}.", problem.trim_end_matches('.')),
        }
    }
}

/// Control characters are escaped, because the text comes from the programs.
fn indented(f: &mut fmt::Formatter<'_>, text: &str) -> fmt::Result {
    let escape = |c: char| if c.is_control() && c != '\t' { c.escape_default().to_string() } else { c.to_string() };
    text.lines().try_for_each(|line| writeln!(f, "  {}", line.chars().map(escape).collect::<String>()))
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.result)?;
        for (kind, rows) in [("missing", &self.missing), ("doubled", &self.doubled), ("unexpected", &self.unexpected)] {
            rows.rows.iter().take(ROWS_SHOWN).try_for_each(|row| writeln!(f, "  {kind:<10}  {row}"))?;
            if rows.count > ROWS_SHOWN {
                writeln!(f, "  {kind:<10}  and {} more", rows.count - ROWS_SHOWN)?;
            }
        }
        if !self.columns.is_empty() {
            indented(
                f,
                &format!("The values differ in: {}. The runs without faults agree on them.", self.columns.join(", ")),
            )?;
        }
        if let Some(OutOfOrder { position, expected, found }) = &self.out_of_order {
            writeln!(f, "  out of order at position {position}\n  expected    {expected}\n  found       {found}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Unstable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.result)?;
        match self.varies {
            "order" => indented(f, "The order varies. Remove ordered, or run one worker and order the query."),
            "rows" => indented(f, "The number of rows varies. Raise settle-time if rows come late, or compare less."),
            _ => {
                let remedy = "Leave out what the input does not determine, such as times and generated ids";
                indented(
                    f,
                    &format!("These columns vary: {}\n{remedy}: ignore = {:?}", self.columns.join(", "), self.columns),
                )
            }
        }
    }
}
