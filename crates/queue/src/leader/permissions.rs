//! Enforces per-user rules on the leader: revokes waits and locks when permissions change (S6), and limits each user's
//! share of memory (S16).

use handfast_protocol::{Caller, ConnectionId, Timestamp, UserId};
use handfast_store::{Store, StoreError};

use super::context::StepContext;
use super::limits::{RECEIVE_BYTES, WAITING_MAX};
use super::sends::staged_bodies;
use super::waiting::WaitId;
use super::{Action, Manager, NewMessage, RequestRefused, Response};
use crate::QueueId;
use crate::state::State;

/// Whether the user of a connection may read a queue.
pub(super) type MayRead<'a> = &'a dyn Fn(ConnectionId, UserId, QueueId) -> bool;

impl Manager {
    /// Returns a refusal if the user holds more than half of any shared limit. The other half is reserved for other
    /// users (S16). Usage is only counted once a limit is more than half used.
    pub fn beyond_share(&self, user: UserId) -> Option<RequestRefused> {
        let branches = || self.branches.iter().map(|(_, branch)| branch).filter(|branch| branch.user == user);
        let bodies = || self.bodies.iter().map(|(_, body)| body).filter(|body| body.user == user);
        let waits = || {
            let peeks = self.peeks.iter().map(|(_, peek)| peek.caller.user);
            self.waiting.iter().map(|waiter| waiter.user).chain(peeks).filter(|other| *other == user).count()
        };
        let (active, staged) = (self.active.limit() / 2, self.staged.limit() / 2);
        if self.active.used() > active {
            let held: usize = branches().map(|branch| branch.charge).chain(bodies().map(|body| body.tail.len())).sum();
            if held + waits() * RECEIVE_BYTES > active {
                return Some(RequestRefused::TooMuchActive { limit: active });
            }
        }
        if self.staged.used() > staged {
            let charges = branches().map(|branch| branch.staged_charge).chain(bodies().map(|body| body.staged_charge));
            if charges.sum::<usize>() > staged {
                return Some(RequestRefused::TooMuchStaged { limit: staged });
            }
        }
        (self.waits() > WAITING_MAX / 2 && waits() > WAITING_MAX / 2)
            .then_some(RequestRefused::TooManyWaits { limit: WAITING_MAX / 2 })
    }

    /// Records that a pipelined send was refused before it reached the queue manager, so that later sends of the
    /// pipeline are refused too (Q5).
    pub fn refuse_pipeline(
        &mut self,
        state: &State,
        store: &dyn Store,
        now: Timestamp,
        caller: &Caller,
        (pipeline, messages): (u64, &[NewMessage]),
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let mut cx = StepContext { state, store, now, out };
        self.forget_bodies(&mut cx, caller.connection, &staged_bodies(messages));
        self.connections.entry(caller.connection).refuse_pipeline(pipeline, RequestRefused::BehindRefused);
        self.finish_step(&mut cx)
    }

    /// Applies changed permissions. `may_receive` is checked for every waiting receive and exclusive reader, and
    /// `may_peek` for every waiting peek. A revoked request completes as if no message had arrived.
    pub fn withdraw(
        &mut self,
        state: &State,
        store: &dyn Store,
        now: Timestamp,
        [may_receive, may_peek]: [MayRead<'_>; 2],
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let mut cx = StepContext { state, store, now, out };
        // Remove waiting openers first, because revoking a reader grants the queue to the next opener.
        for (queue, opener) in self.exclusive.unauthorized_openers(may_receive) {
            self.time_out_opener(&mut cx, queue, opener);
        }
        for (queue, connection) in self.exclusive.unauthorized_readers(may_receive) {
            self.revoke_exclusive(&mut cx, queue, connection);
        }
        let barred = self.waiting.iter().filter(|waiter| !may_receive(waiter.connection, waiter.user, waiter.queue));
        for wait in barred.map(|waiter| waiter.id).collect::<Vec<WaitId>>() {
            self.end_wait(&mut cx, wait, Ok(Response::NoMessage(None)));
        }
        let barred =
            self.peeks.iter().filter(|(_, peek)| !may_peek(peek.caller.connection, peek.caller.user, peek.queue));
        for wait in barred.map(|(id, _)| id).collect::<Vec<WaitId>>() {
            self.end_peek(&mut cx, wait, Ok(None));
        }
        self.finish_step(&mut cx)
    }
}
