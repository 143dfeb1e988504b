//! A16: after the faults stop, no message is locked and no branch or database transaction holds a lock. Not checked:
//! database locks on objects that the run did not write.

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::Finding;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    for found in &analysis.findings {
        match found.what {
            Finding::Queue { queue, held, .. } => {
                verdict.check(*held == 0, || format!("{held} messages of {queue} are still locked or in doubt"));
            }
            Finding::Branches { holding, .. } => {
                let process = found.process;
                verdict.check(holding.is_empty(), || format!("still holding at {process}: {}", holding.join(", ")));
            }
            _ => {}
        }
    }
}
