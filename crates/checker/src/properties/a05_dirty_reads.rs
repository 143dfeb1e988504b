//! A5: no consumer receives a message from a transaction that rolled back, is undecided, or is the consumer's own. If
//! the queue manager is also the coordinator, a transaction's rows must become visible before its messages (P10). Not
//! checked: dirty reads of rows, which the databases prevent, and messages that do not name their transaction.

use std::collections::BTreeSet;

use super::Verdict;
use crate::account::{Account, Deeds, Fate, Step};
use crate::history::State;

pub fn check(account: &Account<'_>, verdict: &mut Verdict) {
    for receive in &account.receives {
        let Some(by) = receive.message.by.as_deref() else { continue };
        let (key, deeds) = (&receive.message.key, account.transactions.get(by));
        let is_rolled_back = deeds.is_none_or(|deeds| deeds.fate() == Fate::RolledBack);
        verdict
            .judge(!is_rolled_back, || format!("{key} was delivered, but transaction {by} that sent it rolled back"));
        verdict.judge(receive.transaction != Some(by), || {
            format!("transaction {by} received {key}, which it had sent itself")
        });
        if let Some(decided) = deeds.and_then(|deeds| deeds.decided()) {
            verdict.judge(decided.number < receive.moment.number, || {
                format!("{key} was delivered before transaction {by} that sent it was decided")
            });
        }
        // A queue manager under another coordinator commits when it is told to, without regard to the databases (P10).
        let own = account.homes.get(receive.queue).copied();
        let deeds = deeds.filter(|deeds| deeds.coordinator == own);
        for resource in deeds.into_iter().flat_map(prepared_databases) {
            let is_committed = deeds.is_some_and(|deeds| {
                let commits = |step: &Step<'_>| step.process == resource && *step.state == State::Committed;
                deeds.first(commits).is_some_and(|step| step.moment.number < receive.moment.number)
            });
            verdict.judge(is_committed, || {
                format!("{key} was delivered before {resource} had committed transaction {by}")
            });
        }
    }
}

/// The databases at which the transaction prepared rows, without those at which somebody ended it by hand.
fn prepared_databases<'h>(deeds: &Deeds<'h>) -> BTreeSet<&'h str> {
    let databases = deeds.writes.iter().map(|write| write.resource);
    databases
        .filter(|database| {
            let prepares = |step: &Step<'_>| step.process == *database && *step.state == State::Prepared;
            deeds.first(prepares).is_some() && !deeds.is_forced_at(database)
        })
        .collect()
}
