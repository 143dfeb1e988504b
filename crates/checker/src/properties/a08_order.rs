//! A8: messages from one sender are queued and first delivered in send order. An exclusive reader consumes and forwards
//! all messages in order (G4), which across senders is commit order, and its rows are in that order too. A queue
//! manager commits in the order of the coordinator's decisions (P19).
//!
//! Not checked:
//! - the order among concurrent readers while responses are in flight, or after a receive with an unknown result
//! - a transaction whose client skipped waiting for phase two and then lost its session, because the client's next
//!   transaction may overtake it
//! - messages that an unfinished purge had locked and that became available again after a restart
//! - a receive that has passed an expired message and did not commit, if a new epoch may have undone that expiry
//! - priorities, and the order in which a database commits prepared rows
//! - the order of delivery from a keyed queue (see A41)
//! - queues from which an operator has moved messages

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::Verdict;
use crate::analysis::{Analysis, OpResult, Seen, Send, Step};
use crate::history::{Fact, Message, Outcome, State};

const PURGED: &str = "Purged";
const EXPIRED: &str = "ReceiveTimeout";

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let mut sends: Vec<_> = analysis.sends().collect();
    sends.sort_by_key(|send| send.moment.number);
    let mut first: BTreeMap<&str, usize> = BTreeMap::new();
    for send in &sends {
        first.entry(&send.message.key).or_insert(send.moment.number);
    }
    let latest: BTreeMap<_, _> = sends.iter().map(|send| ((send.queue, identity(send.message)), *send)).collect();
    for (queue, left) in analysis.left_in_order() {
        let mut last: BTreeMap<&str, (usize, &str)> = BTreeMap::new();
        for message in left {
            let Some(send) = latest.get(&(queue, identity(message))) else { continue };
            let (number, key) = (send.moment.number, message.key.as_str());
            if let Some((before, earlier)) = last.insert(send.process, (number, key)) {
                verdict.check(before <= number || may_be_overtaken(analysis, send, before), || {
                    format!("{earlier} precedes {key} in {queue}, but was sent after it")
                });
            }
        }
    }
    let ordered = analysis.expectations.map(|expectations| expectations.ordered.as_slice()).unwrap_or_default();
    for queue in ordered {
        let keys: Vec<&str> = analysis.delivery(queue).map(|message| message.key.as_str()).collect();
        for pair in keys.windows(2) {
            let (before, after) = (first.get(pair[0]), first.get(pair[1]));
            verdict.check(before <= after, || format!("{} came before {} from {queue}", pair[0], pair[1]));
        }
        rows(analysis, queue, verdict);
    }
    read_alone(analysis, &sends, verdict);
    sends.retain(|send| !analysis.is_keyed(send.queue));
    delivery_order(analysis, &sends, verdict);
    decisions(analysis, verdict);
}

fn identity(message: &Message) -> (&str, Option<&str>) {
    (&message.key, message.by.as_deref())
}

/// Checks that an exclusive reader's rows are in the order in which it consumed their messages.
fn rows(analysis: &Analysis<'_>, queue: &str, verdict: &mut Verdict) {
    for resource in analysis.rows.keys() {
        for pair in analysis.consumed_by_rows(queue, resource).windows(2) {
            let (before, after) = (pair[0], pair[1]);
            let record = after.transaction.and_then(|transaction| analysis.transactions.get(transaction));
            if before.transaction == after.transaction || !record.is_some_and(|record| record.has_prepared(resource)) {
                verdict.check(before.moment.number <= after.moment.number, || {
                    let (before, after) = (&before.message.key, &after.message.key);
                    format!("the row of {before} precedes that of {after} at {resource}, but left {queue} after it")
                });
            }
        }
    }
}

/// Whether a later transaction of the same client may have overtaken this send. That takes a client that did not wait for the
/// queue manager, and that lost its session before it sent again.
fn may_be_overtaken(analysis: &Analysis<'_>, send: &Send<'_>, next: usize) -> bool {
    let record = send.transaction.and_then(|transaction| analysis.transactions.get(transaction));
    let between = send.moment.number..next;
    let is_lost = |seen: &Seen<'_, Fact>| {
        *seen.what == Fact::SessionLost && seen.process == send.process && between.contains(&seen.moment.number)
    };
    record.is_some_and(|record| record.skipped_phase_two) && analysis.facts.iter().any(is_lost)
}

/// Checks the order of commits. A message gets its place in a queue when the queue manager commits its send.
fn read_alone(analysis: &Analysis<'_>, sends: &[&Send<'_>], verdict: &mut Verdict) {
    let queues = analysis.expectations.map(|expectations| expectations.read_alone.as_slice()).unwrap_or_default();
    for queue in queues {
        let of_queue = sends.iter().filter(|send| send.queue == queue);
        let places =
            of_queue.filter_map(|send| Some(((send.message.key.as_str(), send.transaction), analysis.place(send)?)));
        let places: BTreeMap<(&str, Option<&str>), usize> = places.collect();
        let taken = analysis.delivery(queue).filter_map(|message| {
            let place = places.get(&(message.key.as_str(), message.by.as_deref()))?;
            Some((*place, message.key.as_str()))
        });
        for pair in taken.collect::<Vec<(usize, &str)>>().windows(2) {
            let ((before, earlier), (after, later)) = (pair[0], pair[1]);
            verdict.check(before <= after, || {
                format!("{earlier} left {queue} before {later}, which was committed there first")
            });
        }
    }
}

/// Checks that a sender's messages are handed out in order. When a message is handed out, the sender's previous one must have
/// been handed out or be dead, if it was visible by then.
fn delivery_order(analysis: &Analysis<'_>, sends: &[&Send<'_>], verdict: &mut Verdict) {
    // The events of the request and of the answer. Both are needed, because answers in flight can overtake each other.
    let mut first: BTreeMap<(&str, &str, Option<&str>), (usize, usize)> = BTreeMap::new();
    for receive in &analysis.receives {
        let place = (receive.queue, receive.message.key.as_str(), receive.message.by.as_deref());
        let (invoked, out) = first.entry(place).or_insert((receive.invoked.number, receive.moment.number));
        (*invoked, *out) = ((*invoked).min(receive.invoked.number), (*out).min(receive.moment.number));
    }
    let dead_letters = analysis.dead_letters.iter();
    let dead_lettered: BTreeSet<(&str, &str)> =
        dead_letters.map(|dead_letter| (dead_letter.queue.as_str(), dead_letter.message.key.as_str())).collect();
    let (purges, expiring) = (expected_for(analysis, PURGED), expected_for(analysis, EXPIRED));
    let when =
        |send: &Send<'_>| first.get(&(send.queue, send.message.key.as_str(), send.message.by.as_deref())).copied();
    let mut before: BTreeMap<(&str, &str), &Send<'_>> = BTreeMap::new();
    for later in sends.iter().filter(|send| send.result == OpResult::Ok && seen_since(analysis, send).is_some()) {
        let Some(earlier) = before.insert((later.queue, later.process), later) else { continue };
        let (Some(seen), Some((invoked, out))) = (seen_since(analysis, earlier), when(later)) else { continue };
        // Held sends are released in the order in which their databases acknowledge. A reader that already waited may have taken
        // the later message in between.
        let taken = if is_held(analysis, earlier) { invoked } else { out };
        let is_clear = analysis.unrecorded_since.get(later.queue).is_none_or(|since| out < *since);
        let (key, queue) = (earlier.message.key.as_str(), later.queue);
        let is_kept =
            purges.get(key).is_some_and(|moments| moments.iter().any(|invoked| seen < *invoked && *invoked < taken));
        let is_overtaken = may_be_overtaken(analysis, earlier, later.moment.number);
        if seen < taken && is_clear && !is_kept && !is_overtaken && !dead_lettered.contains(&(queue, key)) {
            let is_revived = expiring.contains_key(key)
                && when(earlier).is_some_and(|(_, revived)| has_new_epoch(analysis, invoked..revived));
            let out = if is_revived { consumed(analysis, later).unwrap_or(usize::MAX) } else { out };
            let is_first = when(earlier).is_some_and(|(invoked, _)| invoked < out);
            verdict.check(is_first, || {
                format!("{} was delivered from {queue} before {key}, which was sent first", later.message.key)
            });
        }
    }
}

fn has_new_epoch(analysis: &Analysis<'_>, events: Range<usize>) -> bool {
    let mut facts = analysis.facts.iter().filter(|seen| events.contains(&seen.moment.number));
    facts.any(|seen| matches!(seen.what, Fact::Recovered { .. } | Fact::Leads { .. }))
}

/// The event at which the message was handed out to the receive that has committed.
fn consumed(analysis: &Analysis<'_>, send: &Send<'_>) -> Option<usize> {
    let receive = analysis.receives.iter().find(|receive| {
        (receive.queue, identity(receive.message)) == (send.queue, identity(send.message))
            && receive.transaction.is_none_or(|transaction| analysis.is_committed(transaction))
    });
    receive.map(|receive| receive.moment.number)
}

/// The events from which each message may be dead-lettered for this reason, such as the requests for purges.
fn expected_for<'a>(analysis: &'a Analysis<'_>, wanted: &str) -> BTreeMap<&'a str, Vec<usize>> {
    let mut expected: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    for seen in &analysis.facts {
        match seen.what {
            Fact::ExpectedDeadLetter { message, reason, .. } if reason == wanted => {
                expected.entry(message).or_default().push(seen.moment.number);
            }
            _ => {}
        }
    }
    expected
}

/// The event since which everybody can see the message in its queue. The queue manager has committed it by then. If it held the
/// message for prepared databases, all of them have acknowledged (P10). `None` if this never happened, or is not known.
fn seen_since(analysis: &Analysis<'_>, send: &Send<'_>) -> Option<usize> {
    let Some(transaction) = send.transaction else { return Some(send.moment.number) };
    let record = analysis.transactions.get(transaction).filter(|record| record.is_committed())?;
    let host = *analysis.hosts.get(send.queue)?;
    let commits = |step: &Step<'_>| {
        matches!(step.state, State::Committed | State::Decided { outcome: Outcome::Committed, .. } | State::Ended)
    };
    let committed = record.first(|step| step.process == host && commits(step))?.moment.number;
    match is_held(analysis, send) {
        true => record.first(|step| *step.state == State::Ended).map(|step| step.moment.number.max(committed)),
        false => Some(committed),
    }
}

/// Whether the message may have been held, because other resources have prepared (P10, P200).
fn is_held(analysis: &Analysis<'_>, send: &Send<'_>) -> bool {
    let record = send.transaction.and_then(|transaction| analysis.transactions.get(transaction));
    record.zip(analysis.hosts.get(send.queue)).is_some_and(|(record, host)| {
        record.first(|step| step.process != *host && *step.state == State::Prepared).is_some()
    })
}

/// The events at which a transaction was decided and committed, and its name.
type Place<'a> = (usize, usize, &'a str);

/// Checks that a queue manager under another coordinator commits in the order of that coordinator's decisions.
fn decisions(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    let managers: BTreeSet<&str> = analysis.hosts.values().copied().collect();
    let mut order: BTreeMap<(&str, &str), Vec<Place<'_>>> = BTreeMap::new();
    for (id, record) in &analysis.transactions {
        let is_decision = |step: &Step<'_>| matches!(step.state, State::Decided { outcome: Outcome::Committed, .. });
        let Some(decision) = record.first(is_decision) else { continue };
        for step in
            record.steps.iter().filter(|step| *step.state == State::Committed && managers.contains(step.process))
        {
            if step.process != decision.process {
                let place = (decision.moment.number, step.moment.number, *id);
                order.entry((decision.process, step.process)).or_default().push(place);
            }
        }
    }
    for ((_, manager), mut places) in order {
        places.sort_unstable();
        for pair in places.windows(2) {
            let ((_, first, earlier), (_, second, later)) = (pair[0], pair[1]);
            verdict.check(first < second, || {
                format!("{manager} committed {later} before {earlier}, which was decided first")
            });
        }
    }
}
