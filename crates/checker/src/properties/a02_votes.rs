//! A2: the coordinator decides to commit only after every participant has durably voted to commit. Not checked: last
//! resources, whose commit is their vote (P11), and participants that the decision does not list.

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::{Outcome, State};

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    for (id, record) in &analysis.transactions {
        for step in &record.steps {
            let State::Decided { outcome: Outcome::Committed, participants } = step.state else { continue };
            for participant in participants {
                let has_voted = record.steps.iter().any(|vote| {
                    vote.process == participant
                        && vote.moment.number < step.moment.number
                        && matches!(vote.state, State::Prepared | State::ReadOnly)
                });
                verdict
                    .check(has_voted, || format!("transaction {id} was committed without the vote of {participant}"));
            }
        }
    }
}
