//! A14: a server restarts in time from any state, even with transactions in doubt. Not checked: a server with a corrupt
//! log, which must refuse to start (see A22); a server that crashes or pauses during startup; and the progress of other
//! transactions (see A24).

use std::collections::BTreeMap;

use super::Verdict;
use crate::analysis::{Analysis, OpResult};
use crate::history::Fact;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let within = analysis.expectations.and_then(|expectations| expectations.starts_within);
    let mut facts: BTreeMap<&str, Vec<_>> = BTreeMap::new();
    analysis.facts.iter().for_each(|seen| facts.entry(seen.process).or_default().push(seen));
    for start in &analysis.starts {
        let process = start.process;
        let facts = facts.get(process).map(Vec::as_slice).unwrap_or_default();
        let before = facts.iter().take_while(|seen| seen.moment.number < start.completed.number);
        let is_damaged = before.fold(false, |is_damaged, seen| match seen.what {
            Fact::Corrupted => true,
            Fact::Repaired => is_damaged && seen.moment.number > start.invoked.number,
            _ => is_damaged,
        });
        let is_interrupted = facts.iter().any(|seen| {
            let is_within = (start.invoked.number..=start.completed.number).contains(&seen.moment.number);
            is_within && matches!(seen.what, Fact::Crashed { .. } | Fact::Unavailable)
        });
        if is_damaged || is_interrupted {
            continue;
        }
        verdict.check(start.result == OpResult::Ok, || format!("{process} does not start"));
        if let (Some(within), OpResult::Ok) = (within, start.result) {
            let took = start.completed.at.saturating_sub(start.invoked.at);
            verdict.check(took <= within, || format!("{process} took {took} us to start, and {within} are allowed"));
        }
    }
}
