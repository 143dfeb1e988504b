//! A11: no process acts on a decision before it is durable. Participants commit prepared branches only after the
//! decision. The client sees the commit only after every queue manager has applied it (P19), and the coordinator ends
//! the transaction only after every participant has committed. Not checked: rollbacks, which need no record (presumed
//! abort).

use super::Verdict;
use crate::analysis::{Analysis, TransactionRecord};
use crate::history::{Outcome, State};

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    // A history without any steps comes from a run that did not record them.
    if analysis.transactions.values().all(|record| record.steps.is_empty()) {
        return;
    }
    for (id, record) in &analysis.transactions {
        let decided = record.decided().map(|moment| moment.number);
        for (reported, _) in record.reported.iter().filter(|(_, outcome)| *outcome == Outcome::Committed) {
            let is_after = decided.is_some_and(|decided| decided < reported.number);
            verdict.check(is_after, || format!("transaction {id} was reported as committed before it was decided"));
        }
        applied(analysis, id, record, verdict);
        for step in record.steps.iter().filter(|step| is_second_phase(record, step)) {
            let is_after = decided.is_some_and(|decided| decided < step.moment.number);
            verdict.check(is_after, || {
                format!("transaction {id} was committed at {} before it was decided", step.process)
            });
        }
        ended(id, record, verdict);
    }
}

/// Whether this step commits a prepared branch without manual resolution.
fn is_second_phase(record: &TransactionRecord<'_>, step: &crate::analysis::Step<'_>) -> bool {
    let was_prepared = record.first(|other| other.process == step.process && *other.state == State::Prepared).is_some();
    *step.state == State::Committed && was_prepared && !record.is_forced_at(step.process)
}

/// Checks that each queue manager had applied the commit when the client was told of it (P19). A client that did not wait for
/// that is left out.
fn applied(analysis: &Analysis<'_>, id: &str, record: &TransactionRecord<'_>, verdict: &mut Verdict) {
    if record.skipped_phase_two {
        return;
    }
    let Some((reported, _)) = record.reported.iter().find(|(_, outcome)| *outcome == Outcome::Committed) else {
        return;
    };
    for manager in participants(record).filter(|participant| analysis.hosts.values().any(|host| host == participant)) {
        let is_out = has_done(record, manager, reported.number);
        verdict.check(is_out || !record.forced.is_empty(), || {
            format!("transaction {id} was reported as committed before {manager} had applied it")
        });
    }
}

/// The participants that voted for the decision to commit.
fn participants<'h>(record: &'h TransactionRecord<'_>) -> impl Iterator<Item = &'h str> {
    let decision = record.steps.iter().find_map(|step| match step.state {
        State::Decided { outcome: Outcome::Committed, participants } => Some(participants),
        _ => None,
    });
    decision.into_iter().flatten().map(String::as_str)
}

/// Whether the participant had committed, or did not take part any more, before this event.
fn has_done(record: &TransactionRecord<'_>, participant: &str, before: usize) -> bool {
    record.steps.iter().any(|step| {
        step.process == participant
            && step.moment.number < before
            && matches!(step.state, State::Committed | State::ReadOnly)
    })
}

fn ended(id: &str, record: &TransactionRecord<'_>, verdict: &mut Verdict) {
    let Some(end) = record.first(|step| *step.state == State::Ended) else { return };
    for participant in participants(record) {
        let is_out = has_done(record, participant, end.moment.number);
        verdict.check(is_out || !record.forced.is_empty(), || {
            format!("transaction {id} was ended before {participant} had committed it")
        });
    }
}
