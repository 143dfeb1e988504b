//! Messages in the part `+later` of a queue: they come back when their time has come, and can be cancelled until then.

use handfast_protocol::{Caller, MessageId, QueueName, QueuePart, Timestamp, Xid};

use super::context::{Reply, StepContext, Stop};
use super::in_flight::Continuation;
use super::limits::RETRY_IN_PLACE_MAX;
use super::queues::{named, receivable};
use super::window::WindowEntry;
use super::{Answer, Manager, RequestRefused};
use crate::{Command, Done, MessageKey, QueueId, Refused};

impl Manager {
    /// A cancel is a receive by id. So it takes effect with its transaction, and time passes over the message until then (Q13).
    pub(super) fn cancel(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        xid: &Xid,
        name: &QueueName,
        id: MessageId,
    ) -> Reply {
        if let Err(RequestRefused::SentOn { queue, remote, address, .. }) = receivable(cx, name) {
            return Err(RequestRefused::CancelAtRemote { queue, remote, address, id }.into());
        }
        let scheduled = named(cx, name)?.id.with(QueuePart::Later);
        let place = cx.state.place_of(cx.store, id)?.filter(|key| key.queue == scheduled);
        let (name, not_there) =
            (name.with(QueuePart::Later), |name| Err(RequestRefused::NotWaiting { name, id }.into()));
        let Some(MessageKey { band, sequence, .. }) = place else { return not_there(name) };
        match self.receive_at(cx, caller, xid, &name, (band, sequence)) {
            Ok(_) => Ok(Some(Answer::Done)),
            Err(Stop::Refused(RequestRefused::NotAt { .. })) => not_there(name),
            Err(stop) => Err(stop),
        }
    }

    /// Moves messages whose time has come to their queues. The caller has locked them. The result starts the next look.
    pub(super) fn promote_due(&mut self, cx: &mut StepContext<'_>, messages: Vec<MessageKey>) {
        let command = Command::Due { messages: messages.clone() };
        self.in_flight.propose(cx.out, command, Continuation::Due { messages });
    }

    pub(super) fn due_applied(
        &mut self,
        cx: &mut StepContext<'_>,
        messages: &[MessageKey],
        result: Result<Done, Refused>,
    ) {
        // By the entry's time some may not be due yet, and stay.
        messages.iter().for_each(|key| self.requeue(cx, *key));
        if let Ok(Done::Committed(places)) = result {
            places.into_iter().for_each(|key| self.arrive(cx, key, WindowEntry::Unread));
        }
        self.expiry.end(None);
        self.expiry.mark_stale();
    }

    /// Whether a failed message is to wait for its next attempt in `+later` (Q11). Under an exclusive reader it keeps its place.
    pub(super) fn is_long_retry(&self, now: Timestamp, key: &MessageKey, until: Timestamp) -> bool {
        let is_plain = key.queue.part().is_none() && key.queue != QueueId::DEAD_LETTER;
        until.since(now) > RETRY_IN_PLACE_MAX && is_plain && self.exclusive.reader(key.queue).is_none()
    }

    /// Takes failed messages out of the line. The caller has locked them.
    pub(super) fn defer_retries(&mut self, cx: &mut StepContext<'_>, messages: Vec<MessageKey>) {
        if !messages.is_empty() {
            let command = Command::SetAside { messages: messages.clone() };
            self.in_flight.propose(cx.out, command, Continuation::Expire { messages, from_scan: false });
        }
    }
}
