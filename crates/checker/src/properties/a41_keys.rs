//! A41: in a keyed queue, one transaction at a time holds messages of a key, in commit order (Q16, Q17). The next
//! transaction gets the key only after the databases of the previous one have committed (Q27, P200). The rows and the
//! forwarded messages of a key are in the order in which the key's messages were consumed. At the end, the
//! queue lists the keys of its messages, and none is blocked.
//!
//! Not checked:
//! - the order of two sends that were in flight together, unless the history has the queue manager's steps
//! - queues from which an operator has moved messages
//! - whether a key makes progress, which A7 checks for queues that must be drained

use std::collections::BTreeMap;

use super::Verdict;
use crate::analysis::{Analysis, OpResult, Receive, Send, TransactionRecord};
use crate::history::{Finding, ListedKey, Message, Outcome};

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    for (queue, left) in analysis.left_in_order().filter(|(queue, _)| analysis.is_keyed(queue)) {
        delivery_order(analysis, queue, verdict);
        for (before, after) in neighbours(analysis.consumed(queue).map(with_key)) {
            if before.transaction != after.transaction {
                has_ended(analysis, before, after, verdict);
            }
        }
        rows(analysis, queue, verdict);
        forwarded(analysis, queue, verdict);
        for found in &analysis.findings {
            match found.what {
                Finding::Keys { queue: of, keys } if of == queue => listed(queue, left, keys, verdict),
                _ => {}
            }
        }
    }
}

fn listed(queue: &str, left: &[Message], keys: &[ListedKey], verdict: &mut Verdict) {
    let mut counts: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
    for key in left.iter().filter_map(|message| message.order_key.as_deref()) {
        counts.entry(key).or_default().0 += 1;
    }
    for ListedKey { key, messages, blocked } in keys {
        let listed = &mut counts.entry(key).or_default().1;
        *listed = listed.saturating_add(*messages);
        if let Some(why) = blocked {
            verdict.check(false, || format!("key {key} of {queue} is still blocked: {why}"));
        }
    }
    for (key, (has, listed)) in counts {
        verdict.check(has == listed, || format!("{queue} has {has} messages of key {key}, and lists {listed}"));
    }
}

/// Pairs each item with the previous one of the same key. An item without a key is in no pair.
fn neighbours<K: Ord, T: Copy>(items: impl Iterator<Item = (Option<K>, T)>) -> impl Iterator<Item = (T, T)> {
    let mut last = BTreeMap::new();
    items.filter_map(move |(key, item)| Some((last.insert(key?, item)?, item)))
}

fn with_key<'a, 'h>(receive: &'a Receive<'h>) -> (Option<&'h str>, &'a Receive<'h>) {
    (receive.message.order_key.as_deref(), receive)
}

fn record_of<'a, 'h>(analysis: &'a Analysis<'h>, transaction: Option<&str>) -> Option<&'a TransactionRecord<'h>> {
    analysis.transactions.get(transaction?)
}

/// A committed send, and the events between which its message got its place in the queue.
#[derive(Clone, Copy)]
struct Arrival<'a> {
    send: &'a Send<'a>,
    earliest: usize,
    latest: usize,
}

impl<'a> Arrival<'a> {
    fn of(analysis: &Analysis<'_>, send: &'a Send<'a>) -> Option<Arrival<'a>> {
        let (earliest, latest) = match (record_of(analysis, send.transaction), analysis.place(send)) {
            _ if send.result == OpResult::Fail => return None,
            (_, Some(place)) => (place, Some(place)),
            (Some(record), None) if !record.is_committed() => return None,
            (Some(record), None) => {
                let reported = record.reported.iter().find(|(_, outcome)| *outcome == Outcome::Committed);
                let applied = reported.filter(|_| !record.skipped_phase_two).map(|(moment, _)| moment.number);
                (record.ending.unwrap_or(send.moment).number, applied)
            }
            (None, None) => (send.moment.number, (send.result == OpResult::Ok).then_some(send.completed.number)),
        };
        Some(Arrival { send, earliest, latest: latest.unwrap_or(usize::MAX) })
    }

    /// Whether this message is certain to precede one that is sorted after it.
    fn precedes(&self, next: &Arrival<'_>) -> bool {
        self.latest < next.earliest || self.send.transaction.is_some() && self.send.transaction == next.send.transaction
    }
}

/// Checks that a message is handed out only when the previous one of its key has left the queue, or is held by the same
/// transaction. This includes receives that were rolled back.
fn delivery_order(analysis: &Analysis<'_>, queue: &str, verdict: &mut Verdict) {
    let mut receives: BTreeMap<&str, Vec<&Receive<'_>>> = BTreeMap::new();
    for receive in analysis.receives.iter().filter(|receive| receive.queue == queue) {
        receives.entry(&receive.message.key).or_default().push(receive);
    }
    let receives_of = |key: &str| receives.get(key).map(Vec::as_slice).unwrap_or_default();
    let left = analysis.left.get(queue).copied().unwrap_or_default();
    let left: BTreeMap<&str, usize> = left.iter().enumerate().map(|(at, message)| (message.key.as_str(), at)).collect();
    // A message that expired or was purged before any receive says nothing about the order of its neighbours.
    let is_seen = |key: &str| receives.contains_key(key) || left.contains_key(key);
    let sends = analysis.sends().filter(|send| send.queue == queue && is_seen(&send.message.key));
    let mut arrivals: Vec<Arrival<'_>> = sends.filter_map(|send| Arrival::of(analysis, send)).collect();
    arrivals.sort_by_key(|arrival| (arrival.earliest, arrival.send.moment.number));
    let pairs = neighbours(arrivals.into_iter().map(|arrival| (arrival.send.message.order_key.as_deref(), arrival)));
    for (first, second) in pairs.filter(|(first, second)| first.precedes(second)) {
        let (first, second) = (first.send.message.key.as_str(), second.send.message.key.as_str());
        if let (Some(first_at), Some(second_at)) = (left.get(first), left.get(second)) {
            verdict.check(first_at <= second_at, || format!("{second} precedes {first} of the same key in {queue}"));
        }
        for receive in receives_of(second) {
            let holds = |earlier: &&Receive<'_>| {
                earlier.transaction == receive.transaction && earlier.moment.number <= receive.moment.number
            };
            if receive.transaction.is_some() && receives_of(first).iter().any(holds) {
                continue;
            }
            let comes_later = receives_of(first).iter().any(|later| later.invoked.number > receive.moment.number);
            let is_there = comes_later || left.contains_key(first);
            verdict.check(!is_there, || format!("{second} was delivered from {queue} before {first} of the same key"));
            // `check` covers the receives that committed.
            let commits = |receive: &Receive<'_>| receive.transaction.is_none_or(|id| analysis.is_committed(id));
            let consumed = receives_of(first).iter().find(|earlier| commits(earlier));
            if let Some(consumed) = consumed.filter(|_| !is_there && !commits(receive)) {
                has_ended(analysis, consumed, receive, verdict);
            }
        }
    }
}

/// Checks that the transaction which consumed a message had committed when the next message of the key was handed out.
fn has_ended(analysis: &Analysis<'_>, consumed: &Receive<'_>, next: &Receive<'_>, verdict: &mut Verdict) {
    let (Some(id), Some(record)) = (consumed.transaction, record_of(analysis, consumed.transaction)) else { return };
    let (first, second, queue) = (&consumed.message.key, &next.message.key, next.queue);
    let has_decided = record.decided().or(record.ending).is_none_or(|moment| moment.number < next.moment.number);
    verdict
        .check(has_decided, || format!("{second} was delivered from {queue} while {id} held {first} of the same key"));
    if has_decided {
        for resource in record.prepared_databases() {
            verdict.check(record.has_committed_at(resource, next.moment), || {
                format!(
                    "{second} was delivered before {resource} had committed {id}, which consumed {first} of the \
                     same key"
                )
            });
        }
    }
}

fn rows(analysis: &Analysis<'_>, queue: &str, verdict: &mut Verdict) {
    for resource in analysis.rows.keys() {
        for (before, after) in neighbours(analysis.consumed_by_rows(queue, resource).into_iter().map(with_key)) {
            verdict.check(before.moment.number <= after.moment.number, || {
                let (before, after) = (&before.message.key, &after.message.key);
                format!("the row of {before} precedes that of {after} of the same key at {resource}")
            });
        }
    }
}

/// Checks the messages that were sent on or moved: those that are left in any queue, and those that were consumed from
/// another keyed queue.
fn forwarded(analysis: &Analysis<'_>, queue: &str, verdict: &mut Verdict) {
    let consumed: BTreeMap<&str, &Receive<'_>> =
        analysis.consumed(queue).map(|receive| (receive.message.key.as_str(), receive)).collect();
    let origins = analysis.sends().filter_map(|send| {
        let origin = consumed.get(send.message.key.as_str())?;
        let is_forwarded = send.transaction.is_some() && origin.transaction == send.transaction;
        is_forwarded.then_some(((send.queue, send.message.key.as_str()), *origin))
    });
    let origins: BTreeMap<(&str, &str), &Receive<'_>> = origins.collect();
    for (next, left) in analysis.left_in_order() {
        let is_keyed = analysis.is_keyed(next);
        let messages: Vec<&Message> = if is_keyed { analysis.delivery(next).collect() } else { left.iter().collect() };
        let by_key = messages.into_iter().filter_map(|message| {
            let origin = *origins.get(&(next, message.key.as_str()))?;
            let key_there = if is_keyed { Some(message.order_key.as_deref()?) } else { None };
            Some((origin.message.order_key.as_deref().map(|key| (key, key_there)), origin))
        });
        for (before, after) in neighbours(by_key) {
            verdict.check(before.moment.number <= after.moment.number, || {
                let (before, after) = (&before.message.key, &after.message.key);
                format!("{before} overtook {after} of the same key on the way from {queue} to {next}")
            });
        }
    }
}
