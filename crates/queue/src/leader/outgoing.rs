//! Opens the outgoing queues, which hold the messages for remotes, and limits what a transaction sends to them.

use handfast_protocol::{QueueName, UserId};

use super::context::StepContext;
use super::in_flight::Continuation;
use super::limits::{REMOTE_BUNDLE_BYTES_MAX, REMOTE_BUNDLE_MESSAGES_MAX};
use super::{Manager, RequestRefused};
use crate::remote::RemoteCommand;
use crate::state::State;
use crate::{Command, Load, Loads, QueueId};

impl Manager {
    /// Creates the named outgoing queue, which accepts sends immediately. Returns `false` if the remote is unknown or
    /// the queue already exists.
    pub(super) fn open_outgoing(&mut self, cx: &mut StepContext<'_>, user: UserId, name: &QueueName) -> bool {
        if !cx.state.is_of_remote(name) || cx.state.queue_named(name).is_some() || self.opening.contains_key(name) {
            return false;
        }
        self.propose_outgoing(cx, user, name);
        true
    }

    pub(super) fn propose_outgoing(&mut self, cx: &mut StepContext<'_>, user: UserId, name: &QueueName) -> QueueId {
        if let Some(&queue) = self.reserved.get(name) {
            self.opening.insert(name.clone(), queue);
            return queue;
        }
        let last = self.last_opened.max(cx.state.last_outgoing());
        self.last_opened = last + 1;
        let queue = QueueId::outgoing(last + 1);
        let principal = if user == UserId::ADMINISTRATOR { String::new() } else { user.0.to_string() };
        let command = Command::Remote(RemoteCommand::Open { queue, name: name.clone(), principal });
        self.in_flight.propose(cx.out, command, Continuation::OpenOutgoing { name: name.clone() });
        self.opening.insert(name.clone(), queue);
        queue
    }

    /// The outgoing queues in which something has changed.
    pub fn take_departures(&mut self) -> Vec<QueueId> {
        std::mem::take(&mut self.departures).into_iter().collect()
    }

    /// Reports that messages of an outgoing queue were delivered, or may expire or be purged locally again.
    pub fn marks_moved(&mut self, state: &State, queue: QueueId, has_dead: bool) {
        self.expiry.mark_stale();
        self.dirty_queues.insert(queue);
        if has_dead {
            self.arrived_by(state, super::applied::ANY_DEAD_LETTER);
        }
    }

    /// Enforces the limit on a transaction's sends to one queue of a remote, which are forwarded together.
    pub(super) fn add_outgoing_load(
        outgoing_load: &Loads,
        queues: &[(QueueId, usize)],
    ) -> Result<Loads, RequestRefused> {
        let (messages, bytes) = (REMOTE_BUNDLE_MESSAGES_MAX, REMOTE_BUNDLE_BYTES_MAX);
        let mut outgoing_load = outgoing_load.clone();
        for (queue, size) in queues.iter().filter(|(queue, _)| queue.is_outgoing()) {
            outgoing_load.add(*queue, Load::of(*size as u64));
            let load = outgoing_load.of(*queue);
            if load.messages > messages || load.bytes > bytes {
                return Err(RequestRefused::BundleTooLarge { messages, bytes });
            }
        }
        Ok(outgoing_load)
    }
}
