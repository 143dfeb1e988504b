//! Receives ahead, for the transactions of a chain (C1, C2). They never wait, so they are on no wait list.

use handfast_protocol::{Caller, QueueName, Timestamp, Xid};
use handfast_store::{Store, StoreError};

use super::awaiting::HeldKeys;
use super::batches::{Batch, response_bytes};
use super::context::StepContext;
use super::dispatch::Search;
use super::gate::{Denied, Permit, Receive};
use super::limits::RECEIVE_BYTES;
use super::queues::receivable;
use super::{Action, Manager, Received, RequestRefused};
use crate::QueueId;
use crate::state::State;

/// Whether a chain may receive ahead now.
#[derive(Debug)]
pub enum Ahead {
    From(Permit),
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
        match self.gate(&cx, queue).admit(caller.connection, Receive::Ahead(chain)) {
            Err(Denied::NotReader) => Err(RequestRefused::SharingViolation { name: name.clone() }),
            _ if chain.last().is_some_and(|end| self.count_held(state, end, queue) == 0) => Ok(Ahead::OtherQueue),
            admitted => Ok(admitted.map_or(Ahead::NotNow, Ahead::From)),
        }
    }

    /// The number of the queue's messages that an active or prepared branch holds.
    pub(super) fn count_held(&self, state: &State, xid: &Xid, queue: QueueId) -> u64 {
        if let Some((_, branch)) = self.branches.find(xid) {
            return branch.held_on(queue) as u64;
        }
        state.branch(xid).iter().flat_map(|branch| &branch.receives).filter(|key| key.queue == queue).count() as u64
    }

    /// Receives a batch in a new branch, and returns it with its size. It is empty if the next message is not available
    /// at once, is too large, or has failed before (Q30).
    pub fn receive_ahead(
        &mut self,
        (state, store, now): (&State, &dyn Store, Timestamp),
        xid: &Xid,
        (&Permit { queue, connection, is_alone, .. }, batch): (&Permit, &Batch),
        out: &mut Vec<Action>,
    ) -> Result<(Vec<Received>, usize), StoreError> {
        let cx = &mut StepContext { state, store, now, out };
        let (id, branch) = self.branches.active(xid).expect("it has just started");
        (branch.consumer.origin.1, branch.consumer.in_order) = (self.failures.host, !batch.passes_failed);
        branch.consumer.is_ahead = true;
        let mut search = Search::new(queue);
        search.branch = Some(id);
        search.in_order = self.is_read_strictly(cx, queue) || !batch.passes_failed && Manager::keeps_order(cx, queue);
        search.held_keys = if is_alone { HeldKeys::Stop } else { HeldKeys::Pass };
        let mut received = (Vec::new(), 0);
        if let Ok(permit) = self.gate(cx, queue).admit(connection, Receive::Further)
            && let Some((key, reading)) = self.next_receivable(cx, &mut search, None)?
        {
            let fits = response_bytes(&reading) <= batch.bytes_max as u64;
            if fits && !self.has_failed(&key, &reading) && self.active.charge(RECEIVE_BYTES) {
                let receiver = (id, permit, None);
                received = self.fill_batch(cx, &mut search, receiver, batch.limits(), (key, reading))?;
                self.allow_retry(cx, queue)?;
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
