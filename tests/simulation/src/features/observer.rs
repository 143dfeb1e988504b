//! Looks into the queues after each entry and at the end of a run, and records what it finds in the history.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use handfast_checker::history::{EventKind, Fact, Finding, Message};
use handfast_protocol::{MessageId, QueueName, QueuePart};
use handfast_queue::{MessageKey, QueueId, QueueRecord, StoredMessage};

use super::express::OUTGOING;
use super::replies::{FORBIDDEN, REQUESTS};
use super::sends::{keyed, number_of};
use super::signatures::PURGED;
use super::times::REMINDERS;
use super::topics::TOPIC;
use super::world::World;
use super::{REPLIES, SIGNATURES, TOPICS};

#[derive(Default)]
pub struct Observer {
    /// For each queue that has existed: its next sequences at the last look, and the last message that was seen there.
    pub queues: BTreeMap<QueueId, ([u64; 8], Option<MessageKey>)>,
    /// The response queue of each request that is in its queue.
    requests: BTreeMap<MessageId, QueueName>,
    replies: BTreeSet<MessageId>,
}

fn is_copy(message: &StoredMessage) -> bool {
    message.more.as_ref().is_some_and(|more| more.copied.is_some())
}

impl World {
    /// Returns the messages of the workloads that follow `after` in a queue, each with its number, and moves `after`
    /// to the end.
    fn scan(&self, queue: QueueId, after: &mut Option<MessageKey>) -> Vec<(usize, StoredMessage)> {
        let (node, mut found) = (&self.server.node, Vec::new());
        let scanned =
            node.state().queue.scan(node.store(), queue, *after, usize::MAX, usize::MAX, &mut |key, stored| {
                *after = Some(key);
                found.extend(number_of(&stored.properties).filter(|_| stored.class().is_none()).map(|at| (at, stored)));
                ControlFlow::Continue(())
            });
        scanned.expect("a store in memory does not fail");
        found
    }

    pub fn observe(&mut self) {
        let mut grown = Vec::new();
        for record in self.server.node.state().queue.queues_from(QueueId(0)) {
            let (next, last) = self.observer.queues.entry(record.id).or_default();
            if std::mem::replace(next, record.next_sequence) != record.next_sequence {
                grown.push((record.clone(), *last));
            }
        }
        for (record, mut last) in grown {
            for (number, message) in self.scan(record.id, &mut last) {
                self.observe_arrival(&record, number, &message);
            }
            self.observer.queues.insert(record.id, (record.next_sequence, last));
        }
        if self.has(REPLIES) {
            self.observe_requests();
        }
    }

    fn observe_arrival(&mut self, record: &QueueRecord, number: usize, message: &StoredMessage) {
        let (queue, is_dead) = (record.name.whole(), message.dead_letter.is_some());
        let request = &message.properties.correlation_id;
        if !request.is_empty() && !is_copy(message) && self.observer.replies.insert(message.id) {
            let request = String::from_utf8_lossy(request).into_owned();
            self.note(Fact::ReplySeen { request, queue: (!is_dead).then(|| queue.to_string()) });
            self.reached.replies += 1;
        }
        if is_dead {
            return self.sends.all[number].is_dead |= !is_copy(message);
        }
        // A copy has passed the topic's requirement.
        let guard = if is_copy(message) { TOPIC } else { queue.as_str() };
        let is_guarded = self.signed.contains(&guard);
        if is_guarded {
            self.note(Fact::Admitted { message: message.properties.label.clone(), queue: guard.to_owned() });
            self.reached.admitted += usize::from(!is_copy(message) && record.id.part().is_none());
        }
        if record.id.part() != Some(QueuePart::Later) {
            let met = if is_guarded { SIGNATURES } else { 0 } | if is_copy(message) { TOPICS } else { 0 };
            self.reached.arrivals.push(self.sends.all[number].features | met);
            self.arrive(number);
        }
    }

    /// The message has become available. That may not happen before its time (A20), unless an operator has returned it
    /// from the dead letters, or it is to wait at a remote.
    pub fn arrive(&mut self, number: usize) {
        let sent = &mut self.sends.all[number];
        sent.has_arrived = true;
        let (early, deferred) = (sent.due.saturating_sub(self.passed), sent.deferred);
        let holds = early.is_zero() || PURGED.contains(&sent.queue.as_str()) || sent.queue.as_str() == OUTGOING;
        self.require(holds, "A20", || format!("message {number} has arrived {early:?} too early"));
        deferred.into_iter().for_each(|result| self.end_send(number, result));
    }

    /// Records the requests that have left their queue, which only a commit can cause.
    fn observe_requests(&mut self) {
        if self.queue(REQUESTS).is_none() {
            return;
        }
        let requests = self.server.messages(REQUESTS).into_iter();
        let waiting = requests.filter_map(|request| Some((request.id, request.properties.response_queue?))).collect();
        for (request, queue) in std::mem::replace(&mut self.observer.requests, waiting) {
            if !self.observer.requests.contains_key(&request) {
                let vanished = queue.looks_temporary() && self.server.node.state().queue.queue_named(&queue).is_none();
                let (request, allowed) = (request.to_string(), queue.as_str() != FORBIDDEN);
                self.note(Fact::Replied { request, queue: queue.to_string(), allowed, vanished });
            }
        }
    }

    /// Records the messages that are left. The checker expects no message to survive in a queue that is left out here:
    /// a temporary queue, a topic without a journal, and the queue whose receives may be lost.
    pub fn audit(&mut self) {
        // A delete that a restart has interrupted goes on.
        self.pass(2);
        self.settle();
        self.read_sends();
        let mut left: BTreeMap<QueueName, Vec<Message>> = BTreeMap::new();
        let records: Vec<QueueRecord> = self.server.node.state().queue.queues_from(QueueId(0)).cloned().collect();
        for record in records {
            for (number, message) in self.scan(record.id, &mut None) {
                self.sends.all[number].found += usize::from(!is_copy(&message));
                let messages = left.entry(record.name.whole().into_owned()).or_default();
                messages.push(keyed(&message.properties.label));
            }
        }
        let forgets = self.queue(TOPIC).is_some_and(|topic| !topic.has_journal());
        for number in 0..self.sends.all.len() {
            let sent = &mut self.sends.all[number];
            let (queue, found) = (sent.queue.as_str(), sent.found);
            if !(sent.queue.looks_temporary() || queue == REMINDERS || queue == TOPIC && forgets) {
                left.entry(sent.queue.clone()).or_default();
            }
            self.reached.lost += usize::from(sent.is_acknowledged_early && !sent.has_arrived && found == 0);
            // A send that still waits for its arrival ends here.
            sent.has_arrived |= sent.deferred.is_some();
            sent.deferred.into_iter().for_each(|result| self.end_send(number, result));
            self.require(found <= 1, "A7", || format!("message {number} is stored {found} times"));
        }
        for (queue, messages) in left {
            self.record("server", EventKind::Audit(Finding::Queue { queue: queue.to_string(), messages, held: 0 }));
        }
    }
}
