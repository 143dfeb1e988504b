//! Messages in the part `+later` of a queue: they come back when their time has come, and can be cancelled until then.

use handfast_protocol::{Caller, MessageId, QueueName, QueuePart, Timestamp, Xid};

use super::in_flight::Continuation;
use super::limits::WAIT_IN_LINE_MAX;
use super::queues::{named, receivable};
use super::turn::{Reply, Stop, Turn};
use super::window::WindowEntry;
use super::{Answer, Manager, RequestRefused};
use crate::{Command, Done, MessageKey, QueueId, Refused};

impl Manager {
    /// A cancel is a receive by id. So it takes effect with its transaction, and time passes over the message until then (Q13).
    pub(super) fn cancel(
        &mut self,
        turn: &mut Turn<'_>,
        caller: &Caller,
        xid: &Xid,
        name: &QueueName,
        id: MessageId,
    ) -> Reply {
        if let Err(RequestRefused::SentOn { queue, remote, address, .. }) = receivable(turn, name) {
            return Err(RequestRefused::CancelAtRemote { queue, remote, address, id }.into());
        }
        let later = named(turn, name)?.id.with(QueuePart::Later);
        let place = turn.state.place_of(turn.store, id)?.filter(|key| key.queue == later);
        let (name, not_there) =
            (name.with(QueuePart::Later), |name| Err(RequestRefused::NotWaiting { name, id }.into()));
        let Some(MessageKey { band, sequence, .. }) = place else { return not_there(name) };
        match self.receive_at(turn, caller, xid, &name, (band, sequence)) {
            Ok(_) => Ok(Some(Answer::Done)),
            Err(Stop::Refused(RequestRefused::NotAt { .. })) => not_there(name),
            Err(stop) => Err(stop),
        }
    }

    /// Moves messages whose time has come to their queues. The caller has locked them. The result starts the next look.
    pub(super) fn bring_due(&mut self, turn: &mut Turn<'_>, messages: Vec<MessageKey>) {
        let command = Command::Due { messages: messages.clone() };
        self.in_flight.propose(turn.out, command, Continuation::Due { messages });
    }

    pub(super) fn due_applied(&mut self, turn: &mut Turn<'_>, messages: &[MessageKey], result: Result<Done, Refused>) {
        // By the entry's time some may not be due yet, and stay.
        messages.iter().for_each(|key| self.put_back(turn, *key));
        if let Ok(Done::Committed(places)) = result {
            places.into_iter().for_each(|key| self.arrive(turn, key, WindowEntry::Unread));
        }
        self.expiry.end(None);
        self.expiry.mark_stale();
    }

    /// Whether a failed message is to wait for its next attempt in `+later` (Q11). Under an exclusive reader it keeps its place.
    pub(super) fn leaves_line(&self, now: Timestamp, key: &MessageKey, until: Timestamp) -> bool {
        let is_plain = key.queue.part().is_none() && key.queue != QueueId::DEAD_LETTER;
        until.since(now) > WAIT_IN_LINE_MAX && is_plain && self.exclusive.reader(key.queue).is_none()
    }

    /// Takes failed messages out of the line. The caller has locked them.
    pub(super) fn set_aside(&mut self, turn: &mut Turn<'_>, messages: Vec<MessageKey>) {
        if !messages.is_empty() {
            let command = Command::SetAside { messages: messages.clone() };
            self.in_flight.propose(turn.out, command, Continuation::Expire { messages, looked: false });
        }
    }
}
