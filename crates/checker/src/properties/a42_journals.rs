//! A42: a queue's journal holds exactly the messages that committed transactions received from it, each once and with
//! its transaction. Not checked: manually resolved transactions, and the expiry of old journal entries.

use std::collections::BTreeMap;

use super::Verdict;
use crate::account::Account;

pub fn check(account: &Account<'_>, verdict: &mut Verdict) {
    for (queue, messages) in &account.journals {
        let mut found: BTreeMap<(&str, &str), u64> = BTreeMap::new();
        for entry in *messages {
            *found.entry((&entry.transaction, &entry.message.key)).or_default() += 1;
        }
        for ((transaction, key), times) in &found {
            let Some(deeds) = account.transactions.get(transaction).filter(|deeds| deeds.forced.is_empty()) else {
                continue;
            };
            let received = deeds.receives.iter().any(|receive| receive.queue == *queue && receive.message.key == *key);
            verdict.judge(*times == 1 && received && deeds.is_committed(), || {
                format!("{key} is {times} times in the journal of {queue}, and {transaction} has not received it")
            });
        }
        let has_all = account.terms.is_some_and(|terms| terms.journaled.iter().any(|journaled| journaled == queue));
        for receive in account.consumed(queue).filter(|_| has_all) {
            let (key, Some(transaction)) = (receive.message.key.as_str(), receive.transaction) else { continue };
            let is_there = found.contains_key(&(transaction, key));
            verdict.judge(is_there, || {
                format!("{transaction} has received {key}, which is not in the journal of {queue}")
            });
        }
    }
}
