//! A21: the commit optimizations work. A read-only participant is not sent the outcome, and the coordinator logs
//! nothing for a one-phase commit with a single participant. Not checked: whether every possible optimization is used.

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::State;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    for (id, record) in &analysis.transactions {
        for (at, step) in record.steps.iter().enumerate().filter(|(_, step)| *step.state == State::ReadOnly) {
            let process = step.process;
            let is_notified = record.steps[at + 1..]
                .iter()
                .any(|later| later.process == process && matches!(later.state, State::Committed | State::RolledBack));
            verdict.check(!is_notified, || {
                format!("{process} was read-only in transaction {id}, but was sent its outcome")
            });
        }
        let is_alone = !record.sends.is_empty() && record.writes.is_empty() && !record.steps.is_empty();
        let is_branch = |step: &&crate::analysis::Step<'_>| matches!(step.state, State::Prepared | State::ReadOnly);
        let branches = record.steps.iter().filter(is_branch).count();
        if is_alone && branches == 0 {
            let is_written = record.steps.iter().any(|step| match step.state {
                State::Delegated { .. } => true,
                State::Decided { participants, .. } => !participants.is_empty(),
                _ => false,
            });
            verdict
                .check(!is_written, || format!("transaction {id} has one participant, but its coordinator logged it"));
        }
    }
}
