//! Selects the queues that the overview may have to mention. Reading all queues for each page would delay a server with
//! very many, so the history selects these while it samples, and the page reads only their current state.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use handfast_protocol::QueueName;
use handfast_queue::leader::QueueView;
use handfast_server::reports::LATEST_QUEUE;

use super::history::Rates;
use super::limits::{BUSIEST_SHOWN, FULL_QUEUES_MAX, OLDEST_LOOKUPS_MAX, TOPIC_LOOKUPS_MAX};

/// Whether messages wait in a queue that nothing reads.
pub fn is_unread(queue: &QueueView, rates: Rates) -> bool {
    let is_read = queue.waiting_receives > 0 || queue.locked > 0 || queue.exclusive_reader || rates.received > 0.0;
    let has_no_consumers = queue.name == QueueName::dead_letter()
        || queue.name.transit_destination().is_some()
        || queue.name.as_str() == LATEST_QUEUE;
    queue.messages > 0 && !is_read && !has_no_consumers
}

/// Returns up to `count` queues with the highest keys. A key of `None` excludes a queue.
fn highest<K: Ord>(queues: &[QueueView], count: usize, key: impl Fn(&QueueView) -> Option<K>) -> Vec<&QueueView> {
    let keyed = queues.iter().enumerate().filter_map(|(at, queue)| Some((Reverse(key(queue)?), at)));
    let mut keyed: Vec<_> = keyed.collect();
    if keyed.len() > count {
        keyed.select_nth_unstable(count);
        keyed.truncate(count);
    }
    keyed.sort_unstable();
    keyed.into_iter().map(|(_, at)| &queues[at]).collect()
}

/// Returns the queues with the highest rates, and after them those with the most messages.
pub fn busiest(queues: &[QueueView], rates: impl Fn(&QueueName) -> Rates) -> Vec<&QueueView> {
    let dead = QueueName::dead_letter();
    highest(queues, BUSIEST_SHOWN, |queue| {
        (queue.messages + queue.tally.sent > 0 && queue.name != dead).then(|| {
            let Rates { sent, received } = rates(&queue.name);
            ((sent + received).ceil() as u64, queue.messages)
        })
    })
}

/// Returns the selected queues in the form that a queue search sorts first.
pub fn select(queues: &[QueueView], rates: impl Fn(&QueueName) -> Rates) -> BTreeMap<QueueName, u64> {
    let full = queues.iter().filter(|queue| queue.full).take(FULL_QUEUES_MAX);
    let paused = queues.iter().filter(|queue| queue.settings.closed.to_receives()).take(FULL_QUEUES_MAX);
    let topics = queues.iter().filter(|queue| queue.settings.topic).take(TOPIC_LOOKUPS_MAX);
    let unread = highest(queues, OLDEST_LOOKUPS_MAX, |queue| {
        (queue.messages > 0 && is_unread(queue, rates(&queue.name))).then_some(queue.messages)
    });
    let all = full.chain(paused).chain(topics).chain(unread).chain(busiest(queues, &rates));
    all.map(|queue| (queue.name.clone(), 1)).collect()
}
