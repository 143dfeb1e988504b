//! A22: a server refuses to start while the fsynced part of its log is corrupt, and never mistakes the corruption for
//! the end of the log (P28). Not checked: corruption of the last batch, which looks like a torn write, and interrupted
//! starts.

use super::Verdict;
use crate::analysis::{Analysis, OpResult};
use crate::history::Fact;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    for seen in analysis.facts.iter().filter(|seen| *seen.what == Fact::Corrupted) {
        let process = seen.process;
        let mut later = analysis.facts.iter().filter(|later| later.moment.number > seen.moment.number);
        let repaired = later.find(|later| later.process == process && *later.what == Fact::Repaired);
        let damaged = seen.moment.number..repaired.map_or(usize::MAX, |repaired| repaired.moment.number);
        let starts = analysis.starts.iter().filter(|start| start.process == process);
        for start in starts.filter(|start| damaged.contains(&start.invoked.number) && start.result != OpResult::Unknown)
        {
            verdict.check(start.result == OpResult::Fail, || {
                format!("the log of {process} is corrupt, but the server started")
            });
        }
    }
}
