//! A42: a queue's journal holds exactly the messages that committed transactions received from it, each once and with
//! its transaction. Not checked: manually resolved transactions, and the expiry of old journal entries.

use std::collections::BTreeMap;

use super::Verdict;
use crate::analysis::Analysis;

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    for (queue, messages) in &analysis.journals {
        let mut found: BTreeMap<(&str, &str), u64> = BTreeMap::new();
        for entry in *messages {
            *found.entry((&entry.transaction, &entry.message.key)).or_default() += 1;
        }
        for ((transaction, key), times) in &found {
            let Some(record) = analysis.transactions.get(transaction).filter(|record| record.forced.is_empty()) else {
                continue;
            };
            let received = record.receives.iter().any(|receive| receive.queue == *queue && receive.message.key == *key);
            verdict.check(*times == 1 && received && record.is_committed(), || {
                format!("{key} is {times} times in the journal of {queue}, and {transaction} has not received it")
            });
        }
        let has_all = analysis
            .expectations
            .is_some_and(|expectations| expectations.journaled.iter().any(|journaled| journaled == queue));
        for receive in analysis.consumed(queue).filter(|_| has_all) {
            let (key, Some(transaction)) = (receive.message.key.as_str(), receive.transaction) else { continue };
            let is_there = found.contains_key(&(transaction, key));
            verdict.check(is_there, || {
                format!("{transaction} has received {key}, which is not in the journal of {queue}")
            });
        }
    }
}
