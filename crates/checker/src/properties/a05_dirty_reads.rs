//! A5: no consumer receives a message from a transaction that rolled back, is undecided, or is the consumer's own. A
//! transaction's rows must become visible before its messages, under any Handfast coordinator (P10, P200). Not
//! checked: dirty reads of rows, which the databases prevent, and messages that do not name their transaction.

use super::Verdict;
use crate::analysis::{Analysis, InferredOutcome};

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
        let host = analysis.hosts.get(receive.queue);
        let Some(record) = record.filter(|record| !host.is_some_and(|host| record.is_forced_at(host))) else {
            continue;
        };
        for resource in record.prepared_databases() {
            verdict.check(record.has_committed_at(resource, receive.moment), || {
                format!("{key} was delivered before {resource} had committed transaction {by}")
            });
        }
    }
}
