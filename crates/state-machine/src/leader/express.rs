//! Express sends (Q21). The queue leader acknowledges such a send at once, and its command lingers so that it shares an
//! fsync with the following ones.

use std::mem;

use handfast_mutants::{Mutant, is};
use handfast_protocol::Caller;
use handfast_queue as queue;
use handfast_queue::leader::{self, NewMessage};
use handfast_store::StoreError;

use super::Leader;
use crate::event::Action;
use crate::limits::LINGER;
use crate::step_context::StepContext;

impl Leader {
    pub(super) fn send_express(
        &mut self,
        context: StepContext<'_>,
        caller: Caller,
        messages: Vec<NewMessage>,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let is_stopping = self.is_stopping && !is(Mutant::ExpressWhileStopping);
        let removes_remote = !self.entries.is_applied(self.remote_removal) && !is(Mutant::ExpressIgnoresRemoval);
        if is_stopping || removes_remote {
            let durable = leader::Request::Send { xid: None, producer: None, messages };
            return self.submit_to_queues(context, caller, durable, out);
        }
        let event = leader::Event::Request { caller, request: leader::Request::SendExpress { messages } };
        let mut actions = mem::take(&mut self.spare);
        self.manager.step(&context.state.queue, context.store, context.now, event, &mut actions)?;
        let mut targets = Vec::new();
        for action in &actions {
            match action {
                leader::Action::Propose { command: queue::Command::Send { sends, .. }, .. } => {
                    targets.extend(sends.iter().map(|send| send.queue));
                }
                leader::Action::Response { request, response: Ok(_) } if *request == caller.request => {
                    self.linger = Some(LINGER);
                }
                leader::Action::Propose { .. } | leader::Action::Response { .. } => {}
            }
        }
        let result = self.carry_manager(context, actions, out);
        self.linger = None;
        if self.entries.due().is_some() {
            self.lingering_queues.extend(targets);
        }
        result
    }

    /// Makes all further express sends wait until they are durable.
    pub fn begin_stop(&mut self) {
        self.is_stopping = true;
    }
}
