//! Answers a client's rollback when its messages are back in their queues. They stay locked until their count is
//! applied (P22), and a receive in that time would overtake them.

use std::collections::BTreeMap;

use handfast_coordinator as coordinator;
use handfast_protocol::{Caller, GlobalId};
use handfast_queue as queue;
use handfast_queue::leader::Proposal;
use handfast_store::StoreError;

use super::Leader;
use crate::event::Action;
use crate::step_context::StepContext;

/// The windows of the sessions bound the number of responses.
#[derive(Debug, Clone, Default)]
pub(super) struct Rollbacks {
    /// The last command that counts against messages, since the current rollback began.
    count: Option<Proposal>,
    responses: BTreeMap<Proposal, Action>,
}

impl Rollbacks {
    pub fn proposed(&mut self, proposal: Proposal, command: &queue::Command) {
        if matches!(command, queue::Command::Return { .. }) {
            self.count = Some(proposal);
        }
    }

    /// Returns the response that has waited for this command, if any.
    pub fn applied(&mut self, proposal: Proposal) -> Option<Action> {
        self.responses.remove(&proposal)
    }

    /// The responses stay true at the end of an epoch, whether or not the counts are lost.
    pub fn into_responses(self) -> impl Iterator<Item = Action> {
        self.responses.into_values()
    }
}

impl Leader {
    pub(super) fn handle_rollback(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        id: GlobalId,
        blame: Option<queue::Blame>,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        self.blame = self.unless_outage(context.now, id, blame);
        self.rollbacks.count = None;
        let result = self.handle_coordinator(context, caller, coordinator::Request::Rollback { id }, out);
        self.blame = None;
        let is_own = |action: &Action| matches!(action, Action::Response { request, .. } if *request == caller.request);
        if let Some(count) = self.rollbacks.count
            && let Some(index) = out.iter().rposition(is_own)
        {
            self.rollbacks.responses.insert(count, out.remove(index));
        }
        result
    }
}
