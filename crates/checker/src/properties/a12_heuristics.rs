//! A12: a transaction is reported as heuristic if a manual resolution gave it a mixed outcome, and never without a
//! manual resolution. Not checked: whether the report outlives the run, and branches committed manually before any
//! decision. The coordinator has no record of those (presumed abort) and may never query them.

use std::collections::BTreeSet;

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::{Finding, Outcome};

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let mut reported: BTreeSet<&str> = BTreeSet::new();
    for found in &analysis.findings {
        if let Finding::Transactions { heuristic, .. } = found.what {
            reported.extend(heuristic.iter().map(String::as_str));
        }
    }
    for (id, record) in &analysis.transactions {
        let is_reported = record.is_reported_heuristic() || reported.contains(id);
        let is_rolled_back = record.forced.iter().any(|(_, outcome)| *outcome == Outcome::RolledBack);
        if is_rolled_back && record.decided().is_some() {
            verdict.check(is_reported, || format!("transaction {id} has a mixed outcome that is not reported"));
        }
        if is_reported {
            let has_cause = !record.forced.is_empty();
            verdict
                .check(has_cause, || format!("transaction {id} is reported as heuristic without a manual resolution"));
        }
    }
}
