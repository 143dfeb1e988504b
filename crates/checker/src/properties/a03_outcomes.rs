//! A3: a transaction has exactly one outcome. No process changes it across restarts, and the outcome reported to the
//! client matches the coordinator's at the end of the run. Not checked: whether the outcome was applied (see A1 and
//! A4).

use std::collections::BTreeMap;

use super::Verdict;
use crate::analysis::{Analysis, TransactionRecord};
use crate::history::{Known, Outcome, State};

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    for (id, record) in &analysis.transactions {
        at_each_process(id, record, verdict);
        for pair in record.reported.windows(2) {
            let (first, second) = (pair[0].1, pair[1].1);
            verdict.check(first == second, || format!("transaction {id} was reported as {first}, and then {second}"));
        }
        match (record.reported.first(), record.known) {
            (Some((_, reported)), Some(Known::Ended(known))) => verdict.check(reported == known, || {
                format!("transaction {id} was reported as {reported}, but its coordinator says that it is {known}")
            }),
            (Some((_, reported)), Some(Known::Forgotten)) => verdict.check(false, || {
                format!("transaction {id} was reported as {reported}, but its coordinator has forgotten it")
            }),
            (Some((_, reported)), Some(Known::Open(why))) => verdict.check(false, || {
                format!("transaction {id} was reported as {reported}, but its coordinator says: {why}")
            }),
            _ => {}
        }
    }
}

fn at_each_process(id: &str, record: &TransactionRecord<'_>, verdict: &mut Verdict) {
    let mut outcomes: BTreeMap<&str, Outcome> = BTreeMap::new();
    for step in &record.steps {
        let outcome = match step.state {
            State::Decided { outcome, .. } => *outcome,
            State::Committed => Outcome::Committed,
            State::RolledBack => Outcome::RolledBack,
            State::Prepared | State::ReadOnly | State::Delegated { .. } | State::Ended => continue,
        };
        let process = step.process;
        let first = *outcomes.entry(process).or_insert(outcome);
        verdict.check(first == outcome || record.is_forced_at(process), || {
            format!("transaction {id} is {first} at {process}, and then {outcome}")
        });
    }
}
