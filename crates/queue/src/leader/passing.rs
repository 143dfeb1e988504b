//! Lets later messages pass one that keeps failing with an outage (P132). Such a message is out of its queue's window
//! until its turn: when another message has been dispatched, or when there is no other. A receive in order does not
//! pass it, and takes it out of turn.

use std::collections::BTreeMap;

use handfast_mutants::{Mutant, is};
use handfast_protocol::Order;
use handfast_store::StoreError;

use super::Manager;
use super::awaiting::has_key;
use super::context::StepContext;
use super::dispatch::Search;
use super::failures::Consumer;
use super::limits::{PASSED_MAX, SCHEMA_WAITS_MAX};
use crate::{MessageKey, QueueId};

/// For each queue that has any, the messages that wait for their turn, longest first, each with whether it has a key.
#[derive(Debug, Clone, Default)]
pub(super) struct Passed(BTreeMap<QueueId, Vec<(MessageKey, bool)>>);

impl Passed {
    pub fn contains(&self, key: &MessageKey) -> bool {
        self.0.get(&key.queue).is_some_and(|keys| keys.iter().any(|(other, _)| other == key))
    }

    pub fn in_turn(&self, queue: QueueId) -> impl Iterator<Item = MessageKey> {
        self.0.get(&queue).into_iter().flatten().map(|(key, _)| *key)
    }

    /// The first in the queue. Messages with keys count only if asked for.
    pub fn first(&self, queue: QueueId, with_keys: bool) -> Option<MessageKey> {
        self.0.get(&queue)?.iter().filter(|(_, has_key)| with_keys || !has_key).map(|(key, _)| *key).min()
    }

    pub fn remove(&mut self, key: &MessageKey) {
        let Some(keys) = self.0.get_mut(&key.queue) else { return };
        keys.retain(|(other, _)| other != key);
        if keys.is_empty() {
            self.0.remove(&key.queue);
        }
    }
}

impl Manager {
    /// Whether some message must wait for one that this consumer returns.
    pub(super) fn holds_up_others(&self, cx: &StepContext<'_>, key: &MessageKey, consumer: Consumer) -> bool {
        consumer.in_order && Manager::keeps_order(cx, key.queue)
            || !self.may_pass(cx, key.queue)
            || has_key(cx, key).unwrap_or_default()
    }

    /// Whether any consumer may pass a message of this queue.
    pub(super) fn may_pass(&self, cx: &StepContext<'_>, queue: QueueId) -> bool {
        let is_strict = cx.state.order_of(queue) == Order::Strict || self.is_read_strictly(cx, queue);
        let has_room = self.passed.0.get(&queue).is_none_or(|keys| keys.len() < PASSED_MAX)
            && self.schema_waits.count(queue) < SCHEMA_WAITS_MAX;
        has_room && (!is_strict || is(Mutant::PassesInStrictOrder))
    }

    pub(super) fn let_others_pass(&mut self, cx: &StepContext<'_>, key: MessageKey) {
        if self.may_pass(cx, key.queue) && !is(Mutant::PassesNoOutage) {
            self.passed.0.entry(key.queue).or_default().push((key, has_key(cx, &key).unwrap_or_default()));
            self.failing.note_passing(key.queue, cx.now);
        }
    }

    /// Follows the dispatch of a message that has not kept failing, so that retries cannot starve such messages.
    pub(super) fn allow_retry(&mut self, cx: &StepContext<'_>, queue: QueueId) -> Result<(), StoreError> {
        self.give_turn(queue);
        self.begin_round(cx, queue, false).map(drop)
    }

    /// Gives the message that has waited longest its position again. Returns `false` if the queue has none.
    pub(super) fn give_turn(&mut self, queue: QueueId) -> bool {
        let longest = self.passed.in_turn(queue).next();
        longest.map(|key| self.end_pass(key)).is_some()
    }

    /// Like [`Manager::give_turn`], for a search that has found nothing. One that waits could not take the message.
    pub(super) fn give_turn_to(&mut self, search: &Search) -> bool {
        !search.is_awaiting && self.give_turn(search.queue)
    }

    pub(super) fn end_pass(&mut self, key: MessageKey) {
        self.passed.remove(&key);
        if !self.locks.contains(&key) {
            self.ready.touch(key.queue, |window| window.put_back(key));
            self.dirty_queues.insert(key.queue);
        }
    }

    pub(super) fn end_passing(&mut self, queue: QueueId) {
        while self.give_turn(queue) {}
    }

    pub(super) fn end_all_passing(&mut self) {
        while let Some((&queue, _)) = self.passed.0.first_key_value() {
            self.end_passing(queue);
        }
        for queue in self.schema_waits.queues() {
            self.release_schema_waits(queue, None);
        }
    }

    /// Forgets a message that has left its queue.
    pub(super) fn forget_returned(&mut self, key: &MessageKey) {
        self.returned.forget(key);
        self.awaited.remove(key);
        self.passed.remove(key);
        self.schema_waits.remove(key);
    }
}
