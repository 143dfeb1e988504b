//! Peeks that wait for a message. They lock nothing, so one message answers all of them, before a receive takes it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use handfast_protocol::{Caller, QueueName, Timestamp};
use handfast_store::StoreError;

use super::context::{Reply, StepContext};
use super::limits::RECEIVE_BYTES;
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
}

#[derive(Debug, Clone, Default)]
pub(super) struct WaitingPeeks {
    peeks: BTreeMap<WaitId, WaitingPeek>,
    /// The peeks of each queue that has any, by the position behind which they look.
    by_queue: BTreeMap<QueueId, BTreeSet<(Option<MessageKey>, WaitId)>>,
    /// The queues that may have a message for a peek. Other changes start no search, because a search passes every
    /// locked message.
    due: BTreeSet<QueueId>,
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
        wait: Duration,
    ) -> Reply {
        // A subqueue is created by its first message, but its id is known before.
        let whole = named(cx, &name.whole())?.id;
        let queue = name.part().map_or(whole, |part| whole.with(part));
        let after = after.map(|after| MessageKey { queue, ..after });
        let found = self.first_shown(cx, (queue, &name), after, held)?;
        if found.is_some() || wait.is_zero() {
            return Ok(Some(Response::Peeked(Vec::from_iter(found))));
        }
        self.admit_wait(queue, &name)?;
        let (id, deadline) = (self.waiting.next_id(), cx.now.after(wait));
        self.peeks.insert(id, WaitingPeek { caller: *caller, queue, name, after, deadline });
        self.connections.entry(caller.connection).peeks.insert(id);
        self.timers.set(deadline, Timer::Peek(id));
        Ok(None)
    }

    /// Goes through the peeks by position, so one search serves all that look behind the same message.
    pub(super) fn serve_peeks(&mut self, cx: &mut StepContext<'_>, queue: QueueId) -> Result<(), StoreError> {
        if !self.peeks.due.remove(&queue) {
            return Ok(());
        }
        let mut found: Option<Received> = None;
        while let Some((after, id)) = self.peeks.first(queue) {
            if found.as_ref().is_none_or(|found| Some(found.key) <= after) {
                found = self.first_shown(cx, (queue, &self.peeks.peeks[&id].name), after, false)?;
            }
            let Some(found) = &found else { break };
            self.end_peek(cx, id, Ok(Some(found.clone())));
        }
        Ok(())
    }

    pub(super) fn end_peek(
        &mut self,
        cx: &mut StepContext<'_>,
        id: WaitId,
        result: Result<Option<Received>, RequestRefused>,
    ) {
        let Some(WaitingPeek { caller, deadline, .. }) = self.peeks.remove(id) else { return };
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
