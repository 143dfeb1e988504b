//! Express sends, which are acknowledged when they are proposed (Q21). Where that is not safe, the send is handled as a
//! durable one, which the client notices only by its latency.

use handfast_mutants::{Mutant, is};
use handfast_protocol::{Caller, QueueName};

use super::context::{Reply, StepContext};
use super::{Manager, NewBody, NewMessage, Response};
use crate::limits::BODY_PART_BYTES;

impl Manager {
    pub(super) fn send_express(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        messages: Vec<NewMessage>,
    ) -> Reply {
        let charge = messages.iter().map(express_charge).sum();
        let is_certain = messages.iter().all(|message| self.will_accept(cx, &message.queue));
        let response = self.send(cx, caller, None, None, messages)?;
        // Beyond the budget, the sender waits for the disk like any other.
        if response.is_some() || !is_certain || !self.express.charge(charge) {
            return Ok(response);
        }
        Ok(Some(Response::Sent { ids: self.in_flight.acknowledge_last_send(charge), repeated: false }))
    }

    /// Whether the queue will exist when a command that is proposed now is applied.
    fn will_accept(&self, cx: &StepContext<'_>, name: &QueueName) -> bool {
        let is_deleted = |queue| self.removals.deletes(queue) && !is(Mutant::ExpressIgnoresDelete);
        cx.state.queue_named(name).is_some_and(|record| !is_deleted(record.id.whole()))
    }

    /// Whether an express send was acknowledged and is not applied yet.
    pub fn has_pending_express(&self) -> bool {
        self.express.used() > 0
    }
}

/// The memory that a message takes until it is applied. Of a staged body, only the last part is still to be written.
fn express_charge(message: &NewMessage) -> usize {
    message.bytes() + if matches!(message.body, NewBody::Staged(_)) { BODY_PART_BYTES } else { 0 }
}
