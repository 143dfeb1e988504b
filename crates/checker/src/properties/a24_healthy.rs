//! A24: while a process is unavailable, transactions that do not depend on it still finish in time. Not checked:
//! transactions whose own client, servers or databases were unavailable at any point.

use std::collections::BTreeSet;

use super::Verdict;
use crate::analysis::{Analysis, TransactionRecord};

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let Some(within) = analysis.expectations.and_then(|expectations| expectations.healthy_within) else { return };
    for (id, record) in &analysis.transactions {
        let (Some(began), Some(ending), Some((reported, _))) = (record.began, record.ending, record.reported.first())
        else {
            continue;
        };
        let (from, until) = (began.at, reported.at);
        let is_healthy =
            !touched(analysis, record).into_iter().any(|process| analysis.downtime.overlaps(process, from, until));
        if is_healthy && analysis.downtime.overlaps_any(from, until) {
            let took = until.saturating_sub(ending.at);
            verdict.check(took <= within, || {
                format!("transaction {id} took {took} us to end, although all its processes were available")
            });
        }
    }
}

/// All processes that the transaction depends on.
fn touched<'h>(analysis: &Analysis<'h>, record: &TransactionRecord<'h>) -> BTreeSet<&'h str> {
    let queues = record.sends.iter().map(|send| send.queue).chain(record.receive_queues.iter().copied());
    let hosts = queues.filter_map(|queue| analysis.hosts.get(queue).copied());
    let servers = record.steps.iter().map(|step| step.process).chain(record.coordinator).chain(hosts);
    let resources = record.writes.iter().map(|write| write.resource);
    servers.chain(resources).chain(record.process).collect()
}
