//! Accepts receive requests, and completes those that get no message.

use std::time::Duration;

use handfast_protocol::{Caller, ConnectionId, Order, QueueName, RequestId, Selector, Xid};
use handfast_store::StoreError;

use super::batches::Batch;
use super::context::{Reply, StepContext};
use super::limits::{OVERDUE_RETRY, RECEIVE_BYTES, TRANSACTION_BYTES_MAX, WAITING_MAX, WAITING_PER_QUEUE_MAX};
use super::queues::receivable;
use super::timers::Timer;
use super::waiting::{WaitId, Waiter};
use super::{Manager, RequestRefused, Response};
use crate::{KeyHash, QueueId};

impl Manager {
    /// Adds the receive to its queue's wait list and then serves the list, so receives are served in FIFO order.
    pub(super) fn receive(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        xid: Option<&Xid>,
        name: &QueueName,
        (wait, passes_failed): (Duration, bool),
        batch: Option<&Batch>,
    ) -> Reply {
        let (branch, is_barred) = match xid {
            Some(xid) => {
                let (id, branch) = self.branches.active(xid)?;
                if !branch.can_receive() {
                    let limit = TRANSACTION_BYTES_MAX;
                    return Err(RequestRefused::TransactionTooLarge { xid: xid.clone(), limit }.into());
                }
                branch.consumer.origin.1 = self.failures.host;
                branch.consumer.in_order |= !passes_failed;
                (Some(id), branch.is_full)
            }
            None => (None, false),
        };
        let queue = receivable(cx, name)?;
        if !self.exclusive.admits(queue, caller.connection) {
            return Err(RequestRefused::SharingViolation { name: name.clone() }.into());
        }
        let (key, selector) = match batch {
            Some(batch) => self.choice_of(cx, (queue, name), batch)?,
            None => (None, None),
        };
        self.admit_wait(queue, name)?;

        let id = self.waiting.next_id();
        let Caller { request, connection, user } = *caller;
        let deadline = cx.now.after(wait);
        let batch = batch.map(Batch::limits);
        self.enqueue_waiter(Waiter {
            id,
            request,
            connection,
            user,
            branch,
            queue,
            deadline,
            batch,
            key,
            selector,
            passes_failed,
            is_barred,
        });
        self.serve(cx, queue)?;
        if let Some(waiter) = self.waiting.get(id) {
            if wait.is_zero() && !self.is_searching_for(cx, waiter) {
                self.end_wait(cx, id, Ok(Response::NoMessage(None)));
            } else {
                self.timers.set(deadline, Timer::Receive(id));
            }
        }
        Ok(None)
    }

    /// Returns the only key that a receive accepts, or else its selector, for which it opens a cursor.
    fn choice_of(
        &mut self,
        cx: &StepContext<'_>,
        (queue, name): (QueueId, &QueueName),
        batch: &Batch,
    ) -> Result<(Option<KeyHash>, Option<Selector>), RequestRefused> {
        if (batch.order_key.is_some() || batch.selector.is_some()) && cx.state.order_of(queue) == Order::Strict {
            return Err(RequestRefused::ChoiceInStrictOrder { name: name.clone() });
        }
        let Some(selector) = &batch.selector else {
            if batch.order_key.is_some() && !cx.state.counts_keys(queue) {
                return Err(RequestRefused::NotKeyed { name: name.clone() });
            }
            return Ok((batch.order_key.as_deref().map(KeyHash::of), None));
        };
        if let Some(key) = selector.key(cx.state.order_of(queue)).filter(|_| cx.state.counts_keys(queue)) {
            return Ok((Some(KeyHash::of(&key)), None));
        }
        let in_use = |queue, selector: &Selector| self.waiting.selecting(queue, selector, WaitId(0)).next().is_some();
        let shared = self.cursors.open(queue, selector, in_use);
        Ok((None, Some(shared.ok_or_else(|| RequestRefused::TooManySelectors { name: name.clone() })?)))
    }

    /// Until the search finishes, it is unknown whether the queue has a message for the receive. A backoff postpones the
    /// search (Q35), and so do the steps after an upgrade (Q71) and the wait for a held key (Q74).
    fn is_searching_for(&self, cx: &StepContext<'_>, waiter: &Waiter) -> bool {
        match &waiter.selector {
            _ if self.failing.backoff(waiter.queue).is_some() || cx.state.is_indexing(waiter.queue) => true,
            _ if self.replaying.contains(&waiter.queue) || self.removals.returns_to(waiter.queue) => false,
            Some(selector) => self.cursors.get(waiter.queue, selector).is_some_and(|cursor| cursor.is_searching),
            None => self.ready.get(waiter.queue).is_some_and(|window| window.unfinished || window.awaits_key),
        }
    }

    /// Checks the limits that waiting receives and peeks share, and charges the memory of one more.
    pub(super) fn admit_wait(&mut self, queue: QueueId, name: &QueueName) -> Result<(), RequestRefused> {
        let of_queue = self.waiting.count(queue) + self.peeks.count(queue);
        for (count, limit) in [(of_queue, WAITING_PER_QUEUE_MAX), (self.waits(), WAITING_MAX)] {
            if count >= limit {
                return Err(RequestRefused::TooManyWaiting { name: name.clone(), limit });
            }
        }
        self.charge(RECEIVE_BYTES, 0)
    }

    /// The number of waiting receives and peeks.
    pub(super) fn waits(&self) -> usize {
        self.waiting.len() + self.peeks.len()
    }

    pub(super) fn enqueue_waiter(&mut self, waiter: Waiter) {
        self.connections.entry(waiter.connection).waits.insert(waiter.id);
        let (id, queue, branch) = (waiter.id, waiter.queue, waiter.branch);
        self.waiting.insert(waiter);
        if let Some(branch) = branch {
            let branch = self.branches.get_mut(branch).expect("only a live branch receives");
            branch.waits.insert(id);
            if branch.keys.contains_key(&queue) {
                self.waiting.mark_holder(queue, id);
            }
        }
    }

    /// Removes a waiter from its wait list because it was served or timed out. Its connection still lists the wait.
    pub(super) fn dequeue_waiter(&mut self, id: WaitId) -> Waiter {
        let waiter = self.waiting.remove(id).expect("only who stands in line leaves it");
        self.timers.cancel(waiter.deadline, Timer::Receive(id));
        if let Some(branch) = waiter.branch.and_then(|branch| self.branches.get_mut(branch)) {
            branch.waits.remove(&id);
        }
        waiter
    }

    /// Removes a completed receive from its connection's list.
    pub(super) fn close_wait(&mut self, waiter: &Waiter) {
        self.connections.close(waiter.connection, |connection| {
            connection.waits.remove(&waiter.id);
        });
    }

    /// Ends a wait without a message.
    pub(super) fn end_wait(
        &mut self,
        cx: &mut StepContext<'_>,
        id: WaitId,
        response: Result<Response, RequestRefused>,
    ) {
        let waiter = self.dequeue_waiter(id);
        self.close_wait(&waiter);
        self.active.release(RECEIVE_BYTES);
        cx.respond(waiter.request, response);
    }

    /// Ends a waiting receive or peek of this connection, if `request` is one.
    pub(super) fn stop_waiting(
        &mut self,
        cx: &mut StepContext<'_>,
        connection: ConnectionId,
        request: RequestId,
    ) -> Reply {
        let Some(open) = self.connections.get(connection) else { return Ok(Some(Response::Done)) };
        let receive = open.waits.iter().find(|id| self.waiting.get(**id).is_some_and(|it| it.request == request));
        let peek = open.peeks.iter().find(|id| self.peeks.get(**id).is_some_and(|it| it.caller.request == request));
        match (receive.copied(), peek.copied()) {
            (Some(wait), _) => self.end_wait(cx, wait, Ok(Response::NoMessage(None))),
            (None, Some(wait)) => self.end_peek(cx, wait, Ok(None)),
            (None, None) => {}
        }
        Ok(Some(Response::Done))
    }

    /// Refuses the waiting receives that `whose` selects, because their queue is closed to them now.
    pub(super) fn end_waits(
        &mut self,
        cx: &mut StepContext<'_>,
        queue: QueueId,
        whose: impl Fn(&Waiter) -> bool,
        refused: &RequestRefused,
    ) {
        let waiters = self.waiting.wait_list(queue).chain(self.waiting.choosing(queue));
        let ended: Vec<WaitId> = waiters.filter(|waiter| whose(waiter)).map(|waiter| waiter.id).collect();
        for id in ended {
            self.end_wait(cx, id, Err(refused.clone()));
        }
    }

    pub(super) fn time_out_receive(&mut self, cx: &mut StepContext<'_>, id: WaitId) -> Result<(), StoreError> {
        let queue = self.waiting.get(id).map(|waiter| waiter.queue);
        let awaits_key = |queue| self.ready.get(queue).is_some_and(|window| window.awaits_key);
        // The receive gets one search after such a wait, and ends before the next one can begin.
        if let Some(queue) = queue.filter(|queue| self.failing.backoff(*queue).is_some() || awaits_key(*queue)) {
            self.serve(cx, queue)?;
        }
        let Some(waiter) = self.waiting.get(id) else { return Ok(()) };
        if self.is_searching_for(cx, waiter) {
            let queue = waiter.queue;
            let again = self.failing.backoff(queue).unwrap_or_else(|| cx.now.after(OVERDUE_RETRY));
            let mut waiter = self.waiting.remove(id).expect("it was found above");
            waiter.deadline = again;
            self.enqueue_waiter(waiter);
            self.timers.set(again, Timer::Receive(id));
            self.dirty_queues.insert(queue);
        } else {
            let held_up = self.find_held_up(cx, waiter)?;
            self.end_wait(cx, id, Ok(Response::NoMessage(held_up)));
        }
        Ok(())
    }
}
