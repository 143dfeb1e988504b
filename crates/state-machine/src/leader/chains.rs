//! Begins the transactions that follow the end of a chain, each with its receive (C1).

use std::time::Duration;

use handfast_coordinator::RequestRefused;
use handfast_protocol::limits::RECEIVE_MESSAGES_MAX;
use handfast_protocol::{Caller, GlobalId, QueueName, Xid};
use handfast_queue::leader::{Ahead, Batch, Permit};
use handfast_store::StoreError;

use super::Leader;
use crate::event::Action;
use crate::request::{BegunAhead, Refusal, Response};
use crate::state::local_branch;
use crate::step_context::StepContext;

impl Leader {
    pub(super) fn begin_ahead(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        asked: (GlobalId, usize, Duration, bool),
        receive: (&QueueName, Batch),
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let begun = self.extend_chain(context, caller, asked, receive, out)?;
        self.shown.answered_with(caller.request, begun.iter().flatten().flat_map(|begun| &begun.received));
        out.push(Action::Response { request: caller.request, response: begun.map(Response::BegunAhead) });
        Ok(())
    }

    fn extend_chain(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        (after, transactions, timeout, hold): (GlobalId, usize, Duration, bool),
        (name, mut batch): (&QueueName, Batch),
        out: &mut Vec<Action>,
    ) -> Result<Result<Vec<BegunAhead>, Refusal>, StoreError> {
        let StepContext { state, store, now, .. } = context;
        let room = match self.coordinator.room_after(&state.coordinator, store, now, (after, caller.connection))? {
            Ok(room) => room,
            Err(refused) => return Ok(Err(refused.into())),
        };
        let chain: Vec<Xid> = room.members.iter().copied().map(local_branch).collect();
        let permit = match self.manager.may_receive_ahead((&state.queue, store, now), &caller, name, &chain) {
            Ok(Ahead::From(permit)) => permit,
            Ok(Ahead::NotNow) => return Ok(Ok(Vec::new())),
            Ok(Ahead::OtherQueue) => {
                let why = "it holds no message of this queue";
                return Ok(Err(RequestRefused::CannotFollow { id: after, why }.into()));
            }
            Err(refused) => return Ok(Err(Refusal::Queue(refused))),
        };
        batch.bytes_max = batch.bytes_max.min(room.bytes);
        let (mut all, mut end) = (Vec::new(), room.members.last().copied());
        // The response is no larger than that of one batch.
        while all.len() < transactions.min(room.transactions).min(RECEIVE_MESSAGES_MAX / batch.max.max(1))
            && let Some((begun, bytes)) =
                self.begin_one_ahead(context, caller, (timeout, hold), (&permit, &batch), out)?
        {
            if let Some(after) = end.replace(begun.id) {
                self.coordinator.follow(now, after, begun.id, bytes);
            }
            batch.bytes_max -= bytes;
            all.push(begun);
        }
        Ok(Ok(all))
    }

    /// Returns the transaction with the size of its messages. Without a message, none begins.
    fn begin_one_ahead(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        (timeout, hold): (Duration, bool),
        receive: (&Permit, &Batch),
        out: &mut Vec<Action>,
    ) -> Result<Option<(BegunAhead, usize)>, StoreError> {
        let StepContext { state, store, now, .. } = context;
        let Ok((id, deadline)) = self.coordinator.begin(now, caller.connection, timeout) else { return Ok(None) };
        if self.start_local(context, caller.user, id, out)?.is_err() {
            return Ok(None);
        }
        let (xid, mut actions) = (local_branch(id), Vec::new());
        let (received, bytes) = self.manager.receive_ahead((&state.queue, store, now), &xid, receive, &mut actions)?;
        self.carry_manager(context, actions, out)?;
        if received.is_empty() {
            return self.abandon(context, id, out).map(|()| None);
        }
        let held = hold && self.hold_after_timeout(context, id, received[0].key.queue);
        Ok(Some((BegunAhead { id, deadline, received, held }, bytes)))
    }
}
