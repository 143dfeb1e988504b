//! Tells a client of a rollback when its messages are back in their queues. They stay locked until their count is
//! applied (P22), and a receive in that time would overtake them.

use std::collections::BTreeMap;

use handfast_coordinator as coordinator;
use handfast_protocol::{Caller, GlobalId, RequestId};
use handfast_queue as queue;
use handfast_queue::leader::Proposal;
use handfast_store::StoreError;

use super::Leader;
use crate::event::Action;
use crate::request::{Refusal, Response};
use crate::step_context::StepContext;

/// The windows of the sessions bound the number of responses.
#[derive(Debug, Clone, Default)]
pub(super) struct Rollbacks {
    /// The last command that counts against messages, since the current rollback began.
    pub count: Option<Proposal>,
    responses: BTreeMap<Proposal, Vec<Action>>,
}

impl Rollbacks {
    pub fn proposed(&mut self, proposal: Proposal, command: &queue::Command) {
        if matches!(command, queue::Command::Return { .. }) {
            self.count = Some(proposal);
        }
    }

    /// Passes on a response of the coordinator. An outcome waits for the `count` of the rollback that precedes it.
    pub fn respond(
        &mut self,
        count: Option<Proposal>,
        request: RequestId,
        response: Result<Response, Refusal>,
        out: &mut Vec<Action>,
    ) {
        let actions = match (count, &response) {
            (Some(count), Ok(Response::Coordinator(coordinator::Response::Outcome(_)))) => {
                self.responses.entry(count).or_default()
            }
            _ => out,
        };
        actions.push(Action::Response { request, response });
    }

    /// Returns the responses that have waited for this command.
    pub fn applied(&mut self, proposal: Proposal) -> Vec<Action> {
        self.responses.remove(&proposal).unwrap_or_default()
    }

    /// The responses stay true at the end of an epoch, whether or not the counts are lost.
    pub fn into_responses(self) -> impl Iterator<Item = Action> {
        self.responses.into_values().flatten()
    }
}

impl Leader {
    pub(super) fn handle_rollback(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        (id, is_ahead): (GlobalId, bool),
        blame: Option<queue::Blame>,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let blame = self.unless_outage(context.now, id, blame);
        self.step_coordinator(context, coordinator::Event::Rollback { caller, id, blame, is_ahead }, out)
    }
}
