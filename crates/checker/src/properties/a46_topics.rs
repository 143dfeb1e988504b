//! A46: a subscriber gets exactly one copy of each matching message that commits while it is subscribed, in each
//! sender's order, and no other copy (Q22 to Q24, Q28). A copy may be a dead letter. Not checked: messages in
//! transactions, and messages that the topic had not yet distributed when the subscription ended.

use std::collections::{BTreeMap, BTreeSet};

use super::Verdict;
use crate::analysis::{Analysis, OpResult, Send};
use crate::history::{Copied, Fact, Finding, SubscriptionStep};

/// The life of one filter of a subscription: the number of the event of each step.
#[derive(Debug)]
struct Life<'h> {
    topic: &'h str,
    queue: &'h str,
    prefix: &'h str,
    steps: BTreeMap<SubscriptionStep, usize>,
}

impl Life<'_> {
    fn at(&self, step: SubscriptionStep) -> usize {
        self.steps.get(&step).copied().unwrap_or(usize::MAX)
    }

    fn may_get(&self, send: &Send<'_>) -> bool {
        send.message.key.starts_with(self.prefix)
            && self.at(SubscriptionStep::Requested) < send.completed.number
            && send.moment.number < self.at(SubscriptionStep::Ended)
    }

    /// `drained` is the first event after the send that has found the topic empty.
    fn must_get(&self, send: &Send<'_>, drained: usize) -> bool {
        send.message.key.starts_with(self.prefix)
            && self.at(SubscriptionStep::Active) < send.moment.number
            && drained < self.at(SubscriptionStep::Ending).min(self.at(SubscriptionStep::Ended))
    }
}

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let found = analysis.findings.iter().filter_map(|seen| match seen.what {
        Finding::Copies { topic, queue, copies } => Some((topic.as_str(), queue.as_str(), copies)),
        _ => None,
    });
    let mut ids = BTreeMap::new();
    for (_, queue, copies) in found.clone() {
        for Copied { key, id, .. } in copies {
            let other = ids.insert(id, queue);
            verdict.check(other.is_none(), || {
                format!("the copy of {key} in {queue} has the id of a copy in {}", other.unwrap_or_default())
            });
        }
    }
    let copied: BTreeSet<&str> = found.clone().flat_map(|(.., copies)| copies).map(|copy| copy.key.as_str()).collect();
    let (lives, drains) = read_facts(analysis);
    for (topic, queue, copies) in found {
        let lives = lives.iter().filter(|life| (life.topic, life.queue) == (topic, queue));
        let sends = analysis.plain_sends.iter().filter(|send| send.queue == topic);
        let sends: BTreeMap<&str, &Send<'_>> = sends.map(|send| (send.message.key.as_str(), send)).collect();
        let (mut seen, mut last) = (BTreeSet::new(), BTreeMap::new());
        for Copied { key, dead, .. } in copies {
            verdict.check(seen.insert(key.as_str()), || format!("{queue} has two copies of {key}"));
            let send = sends.get(key.as_str()).filter(|send| send.result != OpResult::Fail);
            let is_wanted = send.is_some_and(|send| lives.clone().any(|life| life.may_get(send)));
            verdict.check(is_wanted, || format!("{queue} has a copy of {key}, to which it was not subscribed"));
            if let Some(send) = send.filter(|_| !dead)
                && let Some(before) = last.insert(send.process, send)
            {
                verdict.check(before.moment.number <= send.moment.number, || {
                    format!("{key} was sent before {}, and follows it in {queue}", before.message.key)
                });
            }
        }
        // A send with an unknown result has committed if any subscriber has its copy.
        for (key, send) in sends.iter().filter(|(key, send)| send.result == OpResult::Ok || copied.contains(*key)) {
            let drained = drains.range((topic, send.completed.number)..=(topic, usize::MAX)).next();
            if drained.is_some_and(|(_, drained)| lives.clone().any(|life| life.must_get(send, *drained))) {
                verdict.check(seen.contains(key), || format!("{queue} was subscribed to {key}, and has no copy"));
            }
        }
    }
}

fn read_facts<'h>(analysis: &Analysis<'h>) -> (Vec<Life<'h>>, BTreeSet<(&'h str, usize)>) {
    let (mut lives, mut drains) = (Vec::<Life<'h>>::new(), BTreeSet::new());
    for seen in &analysis.facts {
        match seen.what {
            Fact::Subscription { topic, queue, prefix, step } => {
                if *step == SubscriptionStep::Requested {
                    lives.push(Life { topic, queue, prefix, steps: BTreeMap::new() });
                }
                let is_same =
                    |life: &&mut Life<'_>| life.topic == topic && life.queue == queue && life.prefix == prefix;
                if let Some(life) = lives.iter_mut().rfind(is_same) {
                    life.steps.entry(*step).or_insert(seen.moment.number);
                }
            }
            Fact::Drained { topic } => _ = drains.insert((topic.as_str(), seen.moment.number)),
            _ => {}
        }
    }
    (lives, drains)
}
