//! Receives ahead, for the transactions of a chain (C1, C2). They never wait, so they are on no wait list.

use handfast_mutants::{Mutant, is};
use handfast_protocol::{Caller, QueueName, Timestamp, Xid};
use handfast_store::{Store, StoreError};

use super::batches::{Batch, response_bytes};
use super::context::StepContext;
use super::dispatch::Search;
use super::limits::RECEIVE_BYTES;
use super::queues::receivable;
use super::{Action, Manager, Received, RequestRefused};
use crate::QueueId;
use crate::state::State;

/// Whether a chain may receive ahead now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ahead {
    From(QueueId),
    NotNow,
    /// The end of the chain holds no message of this queue.
    OtherQueue,
}

impl Manager {
    /// `chain` has the branches of the chain, in order.
    pub fn may_receive_ahead(
        &self,
        (state, store, now): (&State, &dyn Store, Timestamp),
        caller: &Caller,
        name: &QueueName,
        chain: &[Xid],
    ) -> Result<Ahead, RequestRefused> {
        let cx = StepContext { state, store, now, out: &mut Vec::new() };
        let queue = receivable(&cx, name)?;
        if !self.exclusive.admits(queue, caller.connection) {
            return Err(RequestRefused::SharingViolation { name: name.clone() });
        }
        let held = |xid: &Xid| match (self.branches.find(xid), state.branch(xid)) {
            (Some((_, branch)), _) => branch.held_on(queue) as u64,
            (None, prepared) => {
                prepared.iter().flat_map(|branch| &branch.receives).filter(|key| key.queue == queue).count() as u64
            }
        };
        if chain.last().is_some_and(|end| held(end) == 0) {
            return Ok(Ahead::OtherQueue);
        }
        let is_strict = self.exclusive.reader(queue).is_some() && !state.order_of(queue).is_keyed();
        let others_hold = || {
            let passed = self.committing_on(&cx, queue) + chain.iter().map(held).sum::<u64>();
            state.in_doubt_on(queue) + self.locks.count(queue) as u64 > passed && !is(Mutant::ReadsPastOtherChain)
        };
        let is_limited =
            state.queue(queue).is_some_and(|it| it.settings.closed.to_receives() || it.settings.limits_consumers());
        let backs_off = self.failing.backoff(queue).is_some_and(|until| until > now);
        let must_wait = is_limited || backs_off || self.waiting.has_unselecting(queue) || is_strict && others_hold();
        Ok(if must_wait { Ahead::NotNow } else { Ahead::From(queue) })
    }

    /// Receives a batch in a new branch, and returns it with its size. It is empty if the next message is not available
    /// at once, is too large, or has failed before (Q30).
    pub fn receive_ahead(
        &mut self,
        (state, store, now): (&State, &dyn Store, Timestamp),
        (caller, xid): (&Caller, &Xid),
        (queue, batch): (QueueId, &Batch),
        out: &mut Vec<Action>,
    ) -> Result<(Vec<Received>, usize), StoreError> {
        let cx = &mut StepContext { state, store, now, out };
        self.resume_deletes(cx);
        let (id, branch) = self.branches.active(xid).expect("it has just started");
        (branch.consumer.origin.1, branch.consumer.in_order) = (self.failures.host, batch.in_order);
        branch.consumer.is_ahead = true;
        let mut search = Search::new(queue, state.order_of(queue));
        search.awaited = (batch.in_order && !search.order.is_keyed()).then_some(0);
        let mut received = (Vec::new(), 0);
        if let Some((key, reading)) = self.next_receivable(cx, &mut search, None)? {
            let fits = response_bytes(&reading) <= batch.bytes_max as u64;
            if fits && !self.has_failed(&key, &reading) && self.active.charge(RECEIVE_BYTES) {
                let receiver = (id, caller.connection, None);
                received = self.fill_batch(cx, &mut search, receiver, batch.limits(), (key, reading))?;
                self.give_turn(queue);
                self.stage_excess_work(cx, id);
            } else {
                self.ready.touch(queue, |window| window.put_back(key));
            }
        }
        self.end_search(cx, search);
        self.dirty_queues.insert(queue);
        self.finish_step(cx)?;
        Ok(received)
    }
}
