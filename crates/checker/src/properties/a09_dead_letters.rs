//! A9: a message is dead-lettered only when the run expects it, with the expected reason, and only once. Every required
//! dead letter exists, no dead letter was also consumed, and crashes alone never dead-letter a message (P22). Not
//! checked: the error text.

use std::collections::BTreeMap;

use super::Verdict;
use crate::account::Account;
use crate::history::{Fact, Finding};

pub fn check(account: &Account<'_>, verdict: &mut Verdict) {
    if !account.findings.iter().any(|found| matches!(found.what, Finding::DeadLetters { .. })) {
        return;
    }
    // There may be several reasons for one message.
    let mut dooms: BTreeMap<&str, Vec<(&str, bool)>> = BTreeMap::new();
    for seen in &account.facts {
        if let Fact::Doomed { message, reason, may } = seen.what {
            dooms.entry(message).or_default().push((reason, *may));
        }
    }
    let mut dead: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    for letter in &account.letters {
        let (key, queue, reason) = (letter.message.key.as_str(), letter.queue.as_str(), letter.reason.as_str());
        *dead.entry((queue, key)).or_default() += 1;
        match dooms.get(key) {
            None => verdict.judge(false, || format!("{key} was unexpectedly dead-lettered with {reason}")),
            Some(dooms) => {
                let right: Vec<&str> = dooms.iter().map(|(right, _)| *right).collect();
                verdict.judge(right.contains(&reason), || {
                    format!("{key} was dead-lettered with {reason} instead of {}", right.join(" or "))
                })
            }
        }
        let is_taken = account.consumed(queue).any(|receive| receive.message.key == key);
        verdict.judge(!is_taken, || format!("{key} was both dead-lettered and consumed"));
    }
    for ((queue, key), times) in &dead {
        verdict.judge(*times == 1, || format!("{key} of {queue} was dead-lettered {times} times"));
    }
    for (key, dooms) in dooms {
        for (reason, _) in dooms.iter().filter(|(_, may)| !may) {
            let is_dead = dead.keys().any(|(_, dead)| *dead == key);
            verdict.judge(is_dead, || format!("{key} should have been dead-lettered with {reason}"));
        }
    }
    verdict.judge(true, String::new);
}
