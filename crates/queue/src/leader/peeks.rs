//! Peeks that wait for a message. They lock nothing, so one message answers all of them, before a receive takes it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use handfast_protocol::{Caller, Order, QueueName, Timestamp};
use handfast_store::StoreError;

use super::awaiting::has_key;
use super::context::{Reply, StepContext};
use super::event::earlier;
use super::limits::{RECEIVE_BYTES, SEARCH_SKIPS_MAX};
use super::queues::{PageSize, named};
use super::timers::Timer;
use super::waiting::WaitId;
use super::{Manager, Received, RequestRefused, Response};
use crate::{MessageKey, QueueId};

#[derive(Debug, Clone)]
pub(super) struct WaitingPeek {
    pub caller: Caller,
    pub queue: QueueId,
    name: QueueName,
    after: Option<MessageKey>,
    deadline: Timestamp,
    in_order: bool,
    /// The end of the retry delay for which a peek in order waits.
    retry_at: Option<Timestamp>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct WaitingPeeks {
    peeks: BTreeMap<WaitId, WaitingPeek>,
    /// The peeks of each queue that has any, by the position behind which they look.
    by_queue: BTreeMap<QueueId, BTreeSet<(Option<MessageKey>, WaitId)>>,
    /// The queues that may have a message for a peek. Other changes start no search, because a search passes every
    /// locked message.
    due: BTreeSet<QueueId>,
    /// The peeks in order that wait for a delayed message. They search again at every change of their queue.
    behind_delay: BTreeSet<(QueueId, WaitId)>,
}

impl WaitingPeeks {
    /// Records a message that has become available.
    pub fn note_available(&mut self, place: MessageKey) {
        if self.first(place.queue).is_some_and(|(after, _)| after < Some(place)) {
            self.due.insert(place.queue);
        }
    }

    /// Records that the queue may have gained messages at unknown positions.
    pub fn recheck(&mut self, queue: QueueId) {
        self.due.extend(self.by_queue.contains_key(&queue).then_some(queue));
    }

    pub fn queues(&self) -> impl Iterator<Item = QueueId> {
        self.by_queue.keys().copied()
    }

    pub fn iter(&self) -> impl Iterator<Item = (WaitId, &WaitingPeek)> {
        self.peeks.iter().map(|(id, peek)| (*id, peek))
    }

    pub fn get(&self, id: WaitId) -> Option<&WaitingPeek> {
        self.peeks.get(&id)
    }

    pub fn count(&self, queue: QueueId) -> usize {
        self.by_queue.get(&queue).map_or(0, BTreeSet::len)
    }

    pub fn len(&self) -> usize {
        self.peeks.len()
    }

    pub fn drain(&mut self) -> impl Iterator<Item = WaitingPeek> {
        std::mem::take(self).peeks.into_values()
    }

    fn first(&self, queue: QueueId) -> Option<(Option<MessageKey>, WaitId)> {
        self.by_queue.get(&queue)?.first().copied()
    }

    fn insert(&mut self, id: WaitId, peek: WaitingPeek) {
        self.by_queue.entry(peek.queue).or_default().insert((peek.after, id));
        self.peeks.insert(id, peek);
    }

    fn remove(&mut self, id: WaitId) -> Option<WaitingPeek> {
        let peek = self.peeks.remove(&id)?;
        let of_queue = self.by_queue.get_mut(&peek.queue).expect("every peek is listed with its queue");
        of_queue.remove(&(peek.after, id));
        self.behind_delay.remove(&(peek.queue, id));
        if of_queue.is_empty() {
            self.by_queue.remove(&peek.queue);
            self.due.remove(&peek.queue);
        }
        Some(peek)
    }
}

impl Manager {
    pub(super) fn peek_next(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        name: QueueName,
        (after, held): (Option<MessageKey>, bool),
        (wait, in_order): (Duration, bool),
    ) -> Reply {
        // A subqueue is created by its first message, but its id is known before.
        let whole = named(cx, &name.whole())?.id;
        let queue = name.part().map_or(whole, |part| whole.with(part));
        let after = after.map(|after| MessageKey { queue, ..after });
        let in_order = in_order && matches!(cx.state.order_of(queue), Order::Queue | Order::Strict);
        let (found, delay) = match in_order {
            true => self.first_in_order(cx, (queue, &name), after, held)?,
            false => (self.first_shown(cx, (queue, &name), after, held)?, None),
        };
        if found.is_some() || wait.is_zero() {
            return Ok(Some(Response::Peeked(Vec::from_iter(found))));
        }
        self.admit_wait(queue, &name)?;
        let (id, deadline) = (self.waiting.next_id(), cx.now.after(wait));
        self.peeks.insert(id, WaitingPeek { caller: *caller, queue, name, after, deadline, in_order, retry_at: None });
        if delay.is_some() {
            self.wait_behind(id, delay, cx.now);
        }
        self.connections.entry(caller.connection).peeks.insert(id);
        self.timers.set(deadline, Timer::Peek(id));
        Ok(None)
    }

    /// Goes through the peeks by position, so one search serves all that look behind the same message.
    pub(super) fn serve_peeks(&mut self, cx: &mut StepContext<'_>, queue: QueueId) -> Result<(), StoreError> {
        let is_due = self.peeks.due.remove(&queue);
        if !is_due && self.peeks.behind_delay.is_empty() {
            return Ok(());
        }
        let ids: Vec<WaitId> = match is_due {
            true => self.peeks.by_queue[&queue].iter().map(|(_, id)| *id).collect(),
            false => {
                let behind = self.peeks.behind_delay.range((queue, WaitId(0))..=(queue, WaitId(u64::MAX)));
                behind.map(|(_, id)| *id).collect()
            }
        };
        let mut first: Option<Received> = None;
        for id in ids {
            let peek = &self.peeks.peeks[&id];
            if peek.in_order {
                match self.first_in_order(cx, (queue, &peek.name), peek.after, false)? {
                    (None, delay) => self.wait_behind(id, delay, cx.now),
                    (found, _) => self.end_peek(cx, id, Ok(found)),
                }
                continue;
            }
            if first.as_ref().is_none_or(|found| Some(found.key) <= peek.after) {
                first = self.first_shown(cx, (queue, &peek.name), peek.after, false)?;
            }
            let Some(found) = &first else { break };
            self.end_peek(cx, id, Ok(Some(found.clone())));
        }
        Ok(())
    }

    /// Records until when a peek in order waits for a delayed message, if it does.
    fn wait_behind(&mut self, id: WaitId, delay: Option<Timestamp>, now: Timestamp) {
        let peek = self.peeks.peeks.get_mut(&id).expect("only a waiting peek is delayed");
        let retry_at = delay.filter(|until| *until > now);
        if let Some(before) = std::mem::replace(&mut peek.retry_at, retry_at) {
            self.timers.cancel(before, Timer::PeekRetry(id));
        }
        if let Some(at) = retry_at {
            self.timers.set(at, Timer::PeekRetry(id));
        }
        match delay {
            Some(_) => self.peeks.behind_delay.insert((peek.queue, id)),
            None => self.peeks.behind_delay.remove(&(peek.queue, id)),
        };
    }

    pub(super) fn end_peek(
        &mut self,
        cx: &mut StepContext<'_>,
        id: WaitId,
        result: Result<Option<Received>, RequestRefused>,
    ) {
        let Some(WaitingPeek { caller, deadline, retry_at, .. }) = self.peeks.remove(id) else { return };
        retry_at.into_iter().for_each(|at| self.timers.cancel(at, Timer::PeekRetry(id)));
        self.timers.cancel(deadline, Timer::Peek(id));
        self.connections.close(caller.connection, |connection| {
            connection.peeks.remove(&id);
        });
        self.active.release(RECEIVE_BYTES);
        cx.respond(caller.request, result.map(|found| Response::Peeked(Vec::from_iter(found))));
    }

    /// Refuses the peeks at a deleted queue and at its subqueues.
    pub(super) fn end_peeks(&mut self, cx: &mut StepContext<'_>, queue: QueueId, refused: &RequestRefused) {
        for queue in queue.parts().chain([queue]) {
            while let Some((_, id)) = self.peeks.first(queue) {
                self.end_peek(cx, id, Err(refused.clone()));
            }
        }
    }

    /// Returns the message that a receive in order would get (Q31). If that would wait for a delayed message, returns
    /// instead when the first delay ends, which is now for a message that is still locked.
    fn first_in_order(
        &self,
        cx: &StepContext<'_>,
        (queue, name): (QueueId, &QueueName),
        after: Option<MessageKey>,
        held: bool,
    ) -> Result<(Option<Received>, Option<Timestamp>), StoreError> {
        let is_strict = cx.state.order_of(queue) == Order::Strict;
        let passes = !is_strict && self.waiting.wait_list(queue).any(|waiter| !waiter.passes_failed);
        let (mut from, mut next) = (after, None);
        for _ in 0..SEARCH_SKIPS_MAX {
            let Some(found) = self.first_shown(cx, (queue, name), from, held)? else { break };
            for key in self.returning_before(cx.state, found.key).filter(|key| from < Some(*key) && !passes) {
                if is_strict || !has_key(cx, &key)? {
                    return Ok((None, Some(cx.now)));
                }
            }
            let until = cx.state.status(cx.store, &found.key)?.not_before;
            let has_key = !is_strict && has_key(cx, &found.key)?;
            if until <= cx.now && (!has_key || after.is_some() || cx.state.is_first(cx.store, &found.key)?) {
                return Ok((Some(found), None));
            }
            next = earlier(next, Some(until).filter(|until| *until > cx.now));
            if !passes && !has_key {
                break;
            }
            from = Some(found.key);
        }
        Ok((None, next))
    }

    fn first_shown(
        &self,
        cx: &StepContext<'_>,
        queue: (QueueId, &QueueName),
        after: Option<MessageKey>,
        held: bool,
    ) -> Result<Option<Received>, StoreError> {
        let size = PageSize { limit: 1, body_bytes: usize::MAX, held };
        Ok(self.page(cx, queue, None, after, size)?.0.pop())
    }
}
