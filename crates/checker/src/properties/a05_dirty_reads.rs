//! A5: no consumer receives a message from a transaction that rolled back, is undecided, or is the consumer's own. If
//! the queue manager is also the coordinator, a transaction's rows must become visible before its messages (P10). Not
//! checked: dirty reads of rows, which the databases prevent, and messages that do not name their transaction.

use std::collections::BTreeSet;

use super::Verdict;
use crate::analysis::{Analysis, InferredOutcome, Step, TransactionRecord};
use crate::history::State;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    for receive in &analysis.receives {
        let Some(by) = receive.message.by.as_deref() else { continue };
        let (key, record) = (&receive.message.key, analysis.transactions.get(by));
        let is_rolled_back = record.is_none_or(|record| record.outcome() == InferredOutcome::RolledBack);
        verdict
            .check(!is_rolled_back, || format!("{key} was delivered, but transaction {by} that sent it rolled back"));
        verdict.check(receive.transaction != Some(by), || {
            format!("transaction {by} received {key}, which it had sent itself")
        });
        if let Some(decided) = record.and_then(|record| record.decided()) {
            verdict.check(decided.number < receive.moment.number, || {
                format!("{key} was delivered before transaction {by} that sent it was decided")
            });
        }
        // A queue manager under another coordinator commits when it is told to, without regard to the databases (P10).
        let own = analysis.hosts.get(receive.queue).copied();
        let record = record.filter(|record| record.coordinator == own);
        for resource in record.into_iter().flat_map(prepared_databases) {
            let is_committed = record.is_some_and(|record| {
                let commits = |step: &Step<'_>| step.process == resource && *step.state == State::Committed;
                record.first(commits).is_some_and(|step| step.moment.number < receive.moment.number)
            });
            verdict.check(is_committed, || {
                format!("{key} was delivered before {resource} had committed transaction {by}")
            });
        }
    }
}

/// Returns the databases at which the transaction prepared rows, excluding those at which it was resolved manually.
fn prepared_databases<'h>(record: &TransactionRecord<'h>) -> BTreeSet<&'h str> {
    let databases = record.writes.iter().map(|write| write.resource);
    databases
        .filter(|database| {
            let prepares = |step: &Step<'_>| step.process == *database && *step.state == State::Prepared;
            record.first(prepares).is_some() && !record.is_forced_at(database)
        })
        .collect()
}
