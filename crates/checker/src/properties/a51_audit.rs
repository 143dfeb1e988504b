//! A51: a change and its audit record are in one log entry, so a crash keeps both or neither. Not checked: the texts of
//! records, and that a refused change has none, which the state machine's tests cover.

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::Finding;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    for found in &analysis.findings {
        if let Finding::Change { entry, action, recorded } = found.what {
            verdict.check(*recorded, || format!("entry {entry} of {} has {action} without its record", found.process));
        }
    }
}
