//! Combined requests: begin with the first receive, and commit with the last sends. Each saves a round trip and
//! otherwise behaves like the two separate requests.

use std::time::Duration;

use handfast_coordinator as coordinator;
use handfast_mutants::{Mutant, is};
use handfast_protocol::{Caller, ConnectionId, GlobalId, RequestId, Xid};
use handfast_queue::{QueueId, leader};
use handfast_store::StoreError;

use super::Leader;
use crate::event::Action;
use crate::request::{Refusal, Response};
use crate::state::local_branch;
use crate::step_context::StepContext;

impl Leader {
    pub(super) fn begin_receive(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        (timeout, hold): (Duration, bool),
        receive: impl FnOnce(Xid) -> leader::Request,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        // While the transaction waits for its first message, only the wait of the receive limits its time.
        let begun = self.coordinator.begin(context.now, caller.connection, Duration::MAX);
        let started = match begun {
            Ok((id, _)) => self.start_local(context, caller.user, id, out)?.map(|()| id),
            Err(refused) => Err(refused.into()),
        };
        match started {
            Ok(id) => {
                self.beginning.insert(caller.request, (id, (timeout, hold)));
                self.submit_to_queues(context, caller, receive(local_branch(id)), out)?;
                self.check_if_idle(context, caller.connection, id, out)
            }
            Err(refusal) => {
                out.push(Action::Response { request: caller.request, response: Err(refusal) });
                Ok(())
            }
        }
    }

    /// Grants a hold if the queue limits which messages are processed at the same time (P171). Returns whether it does.
    pub(super) fn hold_after_timeout(&mut self, context: StepContext<'_>, id: GlobalId, queue: QueueId) -> bool {
        let queues = &context.state.queue;
        let is_limited =
            queues.has_order(queue) || queues.queue(queue).is_some_and(|record| record.settings.max_active != u32::MAX);
        if is_limited {
            self.coordinator.hold_after_timeout(context.now, id);
        }
        is_limited
    }

    /// A worker without a message gains nothing from a shared round, and may be waiting for a key that its previous
    /// transaction holds (P157).
    fn check_if_idle(
        &mut self,
        context: StepContext<'_>,
        connection: ConnectionId,
        id: GlobalId,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        if self.coordinator.deferred_round(connection).is_none() || self.manager.locked_by(&local_branch(id)) > Some(0)
        {
            return Ok(());
        }
        let (StepContext { state, store, now, .. }, mut actions) = (context, Vec::new());
        self.coordinator.start_deferred_rounds(&state.coordinator, store, now, connection, &mut actions);
        self.carry_coordinator(context, actions, None, out)
    }

    /// The messages join the transaction only if the commit is accepted, so a retried request does not send them twice.
    pub(super) fn send_commit(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        (id, votes): (GlobalId, coordinator::Votes),
        messages: Vec<leader::NewMessage>,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        if self.coordinator.takes_commit(id, caller.connection, &votes) {
            let (xid, mut actions) = (local_branch(id), Vec::new());
            let StepContext { state, store, now, .. } = context;
            let sent = self.manager.send_in(&state.queue, store, now, &caller, &xid, messages, &mut actions)?;
            self.carry_manager(context, actions, out)?;
            if let Err(refused) = sent
                && !is(Mutant::CommitsUnsent)
            {
                self.record_if_unprotected(context, caller.request, &refused);
                out.push(Action::Response { request: caller.request, response: Err(Refusal::Queue(refused)) });
                return Ok(());
            }
        }
        self.handle_coordinator(context, caller, coordinator::Request::Commit { id, votes }, out)
    }

    /// Passes a queue response to the client. If a transaction's first receive returned no message, returns the id of
    /// that transaction, which the caller must discard.
    pub(super) fn queue_answered(
        &mut self,
        context: StepContext<'_>,
        request: RequestId,
        response: Result<leader::Response, leader::RequestRefused>,
        out: &mut Vec<Action>,
    ) -> Option<GlobalId> {
        self.shown.answered(request, &response);
        if let Err(refused) = &response {
            self.record_if_unprotected(context, request, refused);
            self.envelopes.delivery_ended(request, Err(refused));
        }
        if let Ok(leader::Response::Taken(taken)) = &response {
            self.envelopes.delivery_ended(request, Ok(taken));
        }
        if let Ok(leader::Response::Forced { xid, outcome }) = &response {
            let note = coordinator::Note::ForcedBranch { xid: xid.clone(), outcome: *outcome };
            out.push(Action::Note { note, received: None });
        }
        let mut unbegun = None;
        let response = match (self.beginning.remove(&request), response) {
            (Some((id, (timeout, hold))), Ok(leader::Response::Received(received))) => {
                let deadline = self.coordinator.restart_clock(context.now, id, timeout);
                let held = hold && self.hold_after_timeout(context, id, received.key.queue);
                Ok(Response::Begun { id, deadline, received, held })
            }
            (Some((id, (timeout, hold))), Ok(leader::Response::ReceivedMany(received))) => {
                let deadline = self.coordinator.restart_clock(context.now, id, timeout);
                let held = hold && self.hold_after_timeout(context, id, received[0].key.queue);
                let reserved_ids = self.manager.reserved_ids(&local_branch(id));
                Ok(Response::BegunMany { id, deadline, received, held, reserved_ids })
            }
            (None, Err(leader::RequestRefused::TransactionNotActive { xid }))
                if let Some(id) =
                    GlobalId::try_from(&xid).ok().filter(|id| self.coordinator.is_prepared_within(*id)) =>
            {
                Err(coordinator::RequestRefused::AfterPrepare { id }.into())
            }
            (beginning, response) => {
                unbegun = beginning.map(|(id, _)| id);
                response.map(Response::Queue).map_err(Refusal::Queue)
            }
        };
        match self.log_before(context, &response, out) {
            Some(record) => self.respond_after(record, request, response),
            None => out.push(Action::Response { request, response }),
        }
        unbegun
    }
}
