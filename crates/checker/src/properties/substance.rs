//! S: the run is not vacuous. It committed something, exercised every required property, and recovered an in-doubt
//! transaction if it was expected to. Not checked: whether the events were interesting.

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::Fact;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    verdict.check(analysis.events > 0, || "the history is empty".to_owned());
    verdict.check(analysis.expectations.is_some(), || "the history has no run description".to_owned());
    let is_committed = analysis.transactions.values().any(|record| record.is_committed());
    verdict.check(is_committed, || "nothing was committed".to_owned());
    if analysis.expectations.is_some_and(|expectations| expectations.must_recover) {
        let recovered = |fact: &Fact| matches!(fact, Fact::Recovered { in_doubt: 1.., .. });
        let is_recovered = analysis.facts.iter().any(|seen| recovered(seen.what));
        verdict.check(is_recovered, || "no server found anything in doubt after a crash".to_owned());
    }
}
