//! A7: every committed send results in exactly one message, which is still queued, was consumed by a committed
//! transaction, or was dead-lettered. Each row appears as often as it was written, and queues that the run must drain
//! are empty. Not checked: whether the application processes its messages correctly.

use std::collections::BTreeMap;

use super::Verdict;
use crate::analysis::{Analysis, OpResult};

/// The least and the greatest number of times that something may be there.
type Bounds = (u64, u64);

pub fn check(analysis: &Analysis<'_>, verdict: &mut Verdict) {
    for (queue, left) in &analysis.left {
        let counts = in_queue(analysis, queue);
        for (key, (found, (least, most))) in counts {
            verdict.check(found >= least, || format!("{key} is lost from {queue}"));
            verdict.check(found <= most, || format!("{key} is {found} times in {queue}, and was sent {most} times"));
        }
        if analysis.expectations.is_some_and(|expectations| expectations.drained.iter().any(|drained| drained == queue))
        {
            verdict.check(left.is_empty(), || format!("{} messages are left in {queue}", left.len()));
        }
    }
    for resource in analysis.rows.keys() {
        let mut counts: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
        let committed =
            analysis.transactions.values().filter(|record| record.is_committed() && !record.is_forced_at(resource));
        let writes = committed.flat_map(|record| &record.writes);
        for write in writes.filter(|write| write.resource == *resource) {
            counts.entry(&write.row.key).or_default().1 += 1;
        }
        analysis.rows_of(resource).for_each(|row| counts.entry(&row.key).or_default().0 += 1);
        for (key, (found, written)) in counts {
            verdict.check(found == written, || {
                format!("{key} is {found} times at {resource}, and was written {written} times")
            });
        }
    }
}

/// By key: how often it is there, and how often it should be.
pub fn in_queue<'a>(analysis: &'a Analysis<'_>, queue: &str) -> BTreeMap<&'a str, (u64, Bounds)> {
    let mut counts: BTreeMap<&str, (u64, Bounds)> = BTreeMap::new();
    for send in analysis.sends().filter(|send| send.queue == queue) {
        let is_committed = send.transaction.is_none_or(|transaction| analysis.is_committed(transaction));
        let (least, most) = match send.result {
            OpResult::Ok if is_committed => (1, 1),
            OpResult::Unknown if is_committed => (0, 1),
            _ => (0, 0),
        };
        let bounds = &mut counts.entry(&send.message.key).or_default().1;
        *bounds = (bounds.0 + least, bounds.1 + most);
    }
    let dead_lettered = analysis
        .dead_letters
        .iter()
        .filter(|dead_letter| dead_letter.queue == queue)
        .map(|dead_letter| &dead_letter.message);
    for message in analysis.delivery(queue).chain(dead_lettered) {
        counts.entry(&message.key).or_default().0 += 1;
    }
    counts
}
