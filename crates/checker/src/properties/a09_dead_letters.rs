//! A9: a message is dead-lettered only when the run expects it, with the expected reason, and only once. Every required
//! dead letter exists, and no dead letter was also consumed. So neither crashes (P22) nor a bad message in the same
//! batch (Q30) dead-letter a good message. Not checked: the error text.

use std::collections::{BTreeMap, BTreeSet};

use super::Verdict;
use crate::analysis::Analysis;
use crate::history::{Fact, Finding};

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    if !analysis.findings.iter().any(|found| matches!(found.what, Finding::DeadLetters { .. })) {
        return;
    }
    // There may be several reasons for one message.
    let mut expected: BTreeMap<&str, Vec<(&str, bool)>> = BTreeMap::new();
    for seen in &analysis.facts {
        if let Fact::ExpectedDeadLetter { message, reason, may } = seen.what {
            expected.entry(message).or_default().push((reason, *may));
        }
    }
    let queues: BTreeSet<&str> = analysis.dead_letters.iter().map(|dead_letter| dead_letter.queue.as_str()).collect();
    let consumed = queues.into_iter().flat_map(|queue| analysis.consumed(queue));
    let consumed: BTreeSet<_> = consumed.map(|receive| (receive.queue, receive.message.key.as_str())).collect();
    let mut dead_lettered: BTreeMap<(&str, &str), u64> = BTreeMap::new();
    for dead_letter in &analysis.dead_letters {
        let (key, queue, reason) =
            (dead_letter.message.key.as_str(), dead_letter.queue.as_str(), dead_letter.reason.as_str());
        *dead_lettered.entry((queue, key)).or_default() += 1;
        match expected.get(key) {
            None => verdict.check(false, || format!("{key} was unexpectedly dead-lettered with {reason}")),
            Some(expected) => {
                let reason_name: Vec<&str> = expected.iter().map(|(reason_name, _)| *reason_name).collect();
                verdict.check(reason_name.contains(&reason), || {
                    format!("{key} was dead-lettered with {reason} instead of {}", reason_name.join(" or "))
                })
            }
        }
        verdict.check(!consumed.contains(&(queue, key)), || format!("{key} was both dead-lettered and consumed"));
    }
    for ((queue, key), times) in &dead_lettered {
        verdict.check(*times == 1, || format!("{key} of {queue} was dead-lettered {times} times"));
    }
    for (key, expected) in expected {
        for (reason, _) in expected.iter().filter(|(_, may)| !may) {
            let is_dead = dead_lettered.keys().any(|(_, dead_lettered)| *dead_lettered == key);
            verdict.check(is_dead, || format!("{key} should have been dead-lettered with {reason}"));
        }
    }
    verdict.check(true, String::new);
}
