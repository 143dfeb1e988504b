//! A27: the new leader of a cluster resolves the transactions that it finds in doubt within the time that A24 allows
//! (P79): it decides those that were delegated, and ends those that were decided. Not checked: a delay while any
//! process was unavailable, transactions that were resolved manually, and the progress of new transactions (see A7).

use super::Verdict;
use crate::analysis::{Analysis, Step};
use crate::history::{Fact, State};

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let Some(within) = analysis.expectations.and_then(|expectations| expectations.healthy_within) else { return };
    for seen in &analysis.facts {
        let Fact::Leads { epoch } = seen.what else { continue };
        let (process, deadline) = (seen.process, seen.moment.at.saturating_add(within));
        // The cluster itself was unavailable until this moment.
        let is_excused = analysis.downtime.overlaps_any(seen.moment.at.saturating_add(1), deadline);
        for (id, record) in analysis.transactions.iter().filter(|(_, record)| record.forced.is_empty()) {
            let in_doubt_after = |is_past: &dyn Fn(&Step<'_>) -> bool| {
                let steps = record.steps.iter().filter(|step| step.process == process && is_past(step));
                steps.rev().find_map(|step| is_in_doubt(step.state)).unwrap_or_default()
            };
            if !in_doubt_after(&|step| step.moment.number < seen.moment.number) {
                continue;
            }
            let is_resolved = !in_doubt_after(&|step| step.moment.at <= deadline);
            if is_resolved || !is_excused {
                verdict.check(is_resolved, || {
                    format!("transaction {id} is still in doubt {within} us after epoch {epoch} of {process} began")
                });
            }
        }
    }
}

/// Whether a coordinator waits for a resource after this step. `None` for the step of a participant.
fn is_in_doubt(state: &State) -> Option<bool> {
    match state {
        State::Delegated { .. } => Some(true),
        State::Decided { participants, .. } => Some(!participants.is_empty()),
        State::Ended => Some(false),
        State::Prepared | State::ReadOnly | State::Committed | State::RolledBack => None,
    }
}
