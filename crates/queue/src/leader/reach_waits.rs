//! Senders that wait until a message has reached its queue. The outcome is kept from the send on, because it may be
//! known before the sender asks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use handfast_protocol::{Caller, ConnectionId, MessageId, RequestId, Timestamp};

use super::context::{Reply, StepContext};
use super::limits::REACH_WAITS_MAX;
use super::timers::Timer;
use super::{Manager, RequestRefused, Response};
use crate::state::Settled;

#[derive(Debug, Clone)]
struct ReachWait {
    connection: ConnectionId,
    outcome: Option<Settled>,
    /// The pending request and its deadline.
    waiter: Option<(RequestId, Timestamp)>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct ReachWaits {
    by_id: BTreeMap<MessageId, ReachWait>,
    /// Invariant: exactly the entries of `by_id`.
    by_connection: BTreeSet<(ConnectionId, MessageId)>,
}

impl ReachWaits {
    pub fn drain(&mut self) -> impl Iterator<Item = RequestId> {
        std::mem::take(self).by_id.into_values().filter_map(|wait| Some(wait.waiter?.0))
    }
}

impl Manager {
    /// Starts to follow a message that is being sent. At the limit, the oldest one is forgotten.
    pub(super) fn follow_message(&mut self, cx: &mut StepContext<'_>, connection: ConnectionId, id: MessageId) {
        if self.reach_waits.by_id.len() >= REACH_WAITS_MAX
            && let Some(oldest) = self.reach_waits.by_id.keys().next().copied()
        {
            self.forget_message(cx, oldest);
        }
        self.reach_waits.by_id.insert(id, ReachWait { connection, outcome: None, waiter: None });
        self.reach_waits.by_connection.insert((connection, id));
    }

    pub(super) fn await_reached(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        id: MessageId,
        wait: Duration,
    ) -> Reply {
        let followed = self.reach_waits.by_id.get_mut(&id);
        let followed =
            followed.filter(|followed| followed.connection == caller.connection && followed.waiter.is_none());
        let followed = followed.ok_or(RequestRefused::NotFollowed { id })?;
        let deadline = cx.now.after(wait);
        followed.waiter = Some((caller.request, deadline));
        if followed.outcome.is_some() {
            self.forget_message(cx, id);
        } else {
            self.timers.set(deadline, Timer::Reach(id));
        }
        Ok(None)
    }

    pub(super) fn message_settled(&mut self, cx: &mut StepContext<'_>, settled: Settled) {
        let id = settled.id;
        let Some(followed) = self.reach_waits.by_id.get_mut(&id) else { return };
        followed.outcome.get_or_insert(settled);
        if followed.waiter.is_some() {
            self.forget_message(cx, id);
        }
    }

    /// Responds to the pending request for the message, if there is one, with what is known.
    pub(super) fn end_reach_wait(&mut self, cx: &mut StepContext<'_>, id: MessageId) {
        let Some(followed) = self.reach_waits.by_id.get_mut(&id) else { return };
        if let Some((request, deadline)) = followed.waiter.take() {
            self.timers.cancel(deadline, Timer::Reach(id));
            cx.respond(request, Ok(Response::Reached(followed.outcome.take())));
        }
    }

    pub(super) fn forget_messages_of(&mut self, cx: &mut StepContext<'_>, connection: ConnectionId) {
        let first = (connection, MessageId { manager: uuid::Uuid::nil(), ordinal: 0 });
        while let Some((_, id)) =
            self.reach_waits.by_connection.range(first..).next().filter(|(of, _)| *of == connection)
        {
            self.forget_message(cx, *id);
        }
    }

    fn forget_message(&mut self, cx: &mut StepContext<'_>, id: MessageId) {
        self.end_reach_wait(cx, id);
        if let Some(followed) = self.reach_waits.by_id.remove(&id) {
            self.reach_waits.by_connection.remove(&(followed.connection, id));
        }
    }
}
