//! What keeps the order for a lone consumer: one receive waits for a failed message without a key (Q31), and briefly
//! for a key that a finished transaction still holds (Q74).

use handfast_mutants::{Mutant, is};
use handfast_protocol::{Order, Timestamp};
use handfast_store::{Overlay, StoreError};

use super::Manager;
use super::branch::{BranchId, Phase};
use super::context::StepContext;
use super::dispatch::Search;
use super::event::earlier;
use super::limits::{HELD_KEY_WAIT, RETURN_BATCH};
use super::locks::Owner;
use super::purge::full_range;
use super::waiting::{WaitId, Waiter};
use super::window::Reading;
use crate::{KeyHash, MessageKey, QueueId, QueueKey};

/// What a search does when the next message of the queue has a key that another transaction holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HeldKeys {
    Pass,
    /// It waits for at most [`HELD_KEY_WAIT`].
    Await,
    Stop,
}

impl Manager {
    /// Whether receives wait for the queue's failed messages. A dead letter's failures have no limit, so none waits there.
    pub(super) fn keeps_order(cx: &StepContext<'_>, queue: QueueId) -> bool {
        queue.part().is_none() && queue != QueueId::DEAD_LETTER && cx.state.order_of(queue) == Order::Queue
    }

    /// Whether nothing passes any message of the queue, because of its exclusive reader (P23).
    pub(super) fn is_read_strictly(&self, cx: &StepContext<'_>, queue: QueueId) -> bool {
        self.exclusive.reader(queue).is_some() && cx.state.order_of(queue) == Order::Queue
    }

    /// Prepares the search for a waiting receive. `is_first` unless an earlier one waits for a failed message.
    pub(super) fn begin_search(
        &self,
        cx: &StepContext<'_>,
        search: &mut Search,
        wait: WaitId,
        is_first: bool,
    ) -> Result<&Waiter, StoreError> {
        let waiter = self.waiting.get(wait).expect("only its dispatch removes a wait here");
        let (queue, branch) = (search.queue, waiter.branch);
        (search.branch, search.is_awaiting) = (branch, false);
        let is_strict = self.is_read_strictly(cx, queue);
        let is_first = is_first && !self.is_retrying_elsewhere(cx, search)? || is(Mutant::AllAwaitFailed);
        search.in_order =
            is_strict || is_first && waiter.key.is_none() && !waiter.passes_failed && Manager::keeps_order(cx, queue);
        search.held_keys = match search.in_order {
            true if is_strict => HeldKeys::Stop,
            true if self.is_alone(queue, |other| Some(other) == branch) => HeldKeys::Await,
            _ => HeldKeys::Pass,
        };
        Ok(waiter)
    }

    /// Whether a message without a key has come back from an earlier delivery.
    pub(super) fn is_retry(&self, key: &MessageKey, reading: &Reading) -> bool {
        reading.status.attempts > 0 || reading.status.abandoned > 0 || self.returned.contains(key)
    }

    /// Whether another consumer is working on a failed message that this receive could take. That one is then the
    /// consumer that does not pass it.
    fn is_retrying_elsewhere(&self, cx: &StepContext<'_>, search: &Search) -> Result<bool, StoreError> {
        for key in self.locks.retried(search.queue) {
            let Some(Owner::Branch(id)) = self.locks.get(&key).map(|lock| lock.owner) else { continue };
            if Some(id) != search.branch
                && self.is_working(id)
                && self.is_selected(cx, search.selector.as_ref(), key)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn is_working(&self, id: BranchId) -> bool {
        self.branches.get(id).is_some_and(|branch| branch.phase == Phase::Active)
    }

    /// Whether only these branches are working on keys of the queue.
    pub(super) fn is_alone(&self, queue: QueueId, is_own: impl Fn(BranchId) -> bool) -> bool {
        self.locks.keys(queue).filter_map(|(_, branch)| branch).all(|id| is_own(id) || !self.is_working(id))
    }

    /// Looks for a message that a receive in order must get before `next`, which is `None` at the end of the queue.
    /// Returns whether there is one. That is back in the window then, unless `is_awaiting` is set.
    pub(super) fn awaits_earlier(
        &mut self,
        cx: &mut StepContext<'_>,
        search: &mut Search,
        next: Option<MessageKey>,
    ) -> Result<bool, StoreError> {
        let end = next.unwrap_or(full_range(search.queue).1);
        if let Some(failed) = self.first_failed_before(cx, end)? {
            // A purge or a move may have taken it.
            if !self.locks.contains(&failed) && cx.state.message(cx.store, &failed)?.is_none() {
                self.forget_returned(&failed);
                self.ready.touch(failed.queue, |window| window.forget(&failed));
                return Ok(true);
            }
            search.is_awaiting = !self.passed.contains(&failed) || self.locks.contains(&failed);
            if !search.is_awaiting {
                self.end_pass(failed);
            } else if next.is_some() {
                self.await_failed(cx, search, failed)?;
            }
            return Ok(true);
        }
        search.is_awaiting = self.awaits_held_key(cx, search, end)?;
        Ok(search.is_awaiting)
    }

    /// The first message before `end` that waits for its next try, or that may still return although no consumer works on
    /// it. One with a key counts only for an exclusive reader.
    fn first_failed_before(&self, cx: &StepContext<'_>, end: MessageKey) -> Result<Option<MessageKey>, StoreError> {
        let queue = end.queue;
        let is_strict = self.is_read_strictly(cx, queue);
        let delayed = self.ready.get(queue).and_then(|window| window.first_delayed()).map(|(key, _)| key);
        let passed = self.passed.first(queue, is_strict).filter(|_| !is(Mutant::PassesInStrictOrder));
        let waiting = self.schema_waits.first(queue, is_strict).filter(|_| !is(Mutant::PassesInStrictOrder));
        let mut first = [delayed, passed, waiting].into_iter().flatten().filter(|key| *key < end).min();
        for key in self.returning_before(cx.state, end).filter(|_| !is(Mutant::PassesReturning)) {
            if first.is_none_or(|first| key < first) && (is_strict || !has_key(cx, &key)?) {
                first = Some(key);
            }
        }
        for key in if is_strict { cx.state.next_failed(cx.store, queue, None, RETURN_BATCH)? } else { Vec::new() } {
            let is_delayed =
                || Ok::<_, StoreError>(cx.state.status(cx.store, &key)?.not_before != Timestamp::default());
            if key < first.unwrap_or(end) && self.is_free(cx, &key) && is_delayed()? && has_key(cx, &key)? {
                first = Some(key);
            }
        }
        Ok(first)
    }

    /// Whether the next message of a held key precedes `end`, and the receive waits for it. A worker receives again
    /// before its last transaction has released its keys, and would otherwise pass their messages.
    fn awaits_held_key(
        &mut self,
        cx: &StepContext<'_>,
        search: &mut Search,
        end: MessageKey,
    ) -> Result<bool, StoreError> {
        let queue = search.queue;
        if search.held_keys == HeldKeys::Pass {
            return Ok(false);
        }
        let locked = self.locks.keys(queue).filter(|(_, branch)| branch.is_none() || *branch != search.branch);
        let held = Vec::from_iter(locked.map(|(key, _)| key).chain(cx.state.held_keys_of(queue)));
        if held.is_empty() && self.ready.get(queue).is_none_or(|window| window.key_waits.is_empty()) {
            return Ok(false);
        }
        let before = self.ready.edit(queue, |window| std::mem::take(&mut window.key_waits));
        let mut waits = std::collections::BTreeMap::<KeyHash, _>::new();
        for key in held {
            let known = before.get(&key.hash).copied();
            let is_over = known.is_some_and(|(_, until)| until <= cx.now) && search.held_keys == HeldKeys::Await;
            let next = if is_over { known.map(|(place, _)| place) } else { self.next_unlocked(cx, key)? };
            if let Some(place) = next.filter(|place| is_over || *place < end) {
                let wait = known.filter(|(other, _)| *other == place).unwrap_or((place, cx.now.after(HELD_KEY_WAIT)));
                waits.insert(key.hash, wait);
            }
        }
        let until = waits.values().map(|(_, until)| *until).filter(|until| *until > cx.now).min();
        let is_awaiting = if search.held_keys == HeldKeys::Stop { !waits.is_empty() } else { until.is_some() };
        search.wake = earlier(search.wake, until);
        search.awaits_key |= until.is_some();
        self.ready.edit(queue, |window| window.key_waits = waits);
        Ok(is_awaiting)
    }

    /// The first message of a key that no transaction has received.
    pub(super) fn next_unlocked(&self, cx: &StepContext<'_>, key: QueueKey) -> Result<Option<MessageKey>, StoreError> {
        let mut next = cx.state.key_front(cx.store, key)?.map(|front| front.first);
        while let Some(turn) = next.filter(|turn| self.holder(cx, &turn.place_in(key.queue)).is_some()) {
            next = cx.state.next_of_key(cx.store, key, turn)?;
        }
        Ok(next.map(|turn| turn.place_in(key.queue)))
    }
}

pub(super) fn has_key(cx: &StepContext<'_>, place: &MessageKey) -> Result<bool, StoreError> {
    Ok(cx.state.key_of(&Overlay::new(cx.store), place)?.is_some())
}
