//! Scheduled messages, which wait in a queue's `+later` part. They move to the queue when they are due, and can be
//! cancelled until then.

use std::time::Duration;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{Caller, MessageId, QueueName, QueuePart, Xid};

use super::context::{Reply, StepContext, Stop};
use super::dispatch::Search;
use super::in_flight::Continuation;
use super::limits::{RETRY_IN_PLACE_MAX, SPREAD_STEP_MAX, SPREAD_STEPS};
use super::locks::Owner;
use super::queues::{named, receivable};
use super::window::{Window, WindowEntry};
use super::{Manager, RequestRefused, Response};
use crate::{Command, Done, MessageKey, QueueId, Refused, Status};

impl Manager {
    /// Cancels a scheduled message by receiving it by id. The cancellation takes effect when its transaction commits,
    /// and the message is not promoted in the meantime (Q13).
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
        let place = cx.state.places_of(cx.store, id)?.into_iter().find(|key| key.queue == scheduled);
        let (name, not_there) =
            (name.with(QueuePart::Later), |name| Err(RequestRefused::NotWaiting { name, id }.into()));
        let Some(MessageKey { priority_level, sequence, .. }) = place else { return not_there(name) };
        match self.receive_at(cx, caller, xid, &name, (priority_level, sequence)) {
            Ok(_) => Ok(Some(Response::Done)),
            Err(Stop::Refused(RequestRefused::NotAt { .. })) => not_there(name),
            Err(stop) => Err(stop),
        }
    }

    /// Moves due messages, which the caller has locked, to their queues. The result starts the next scan.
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
        // Some messages may not have been due at the entry's timestamp, and are still scheduled.
        messages.iter().for_each(|key| self.requeue(cx, *key));
        if let Ok(Done::Committed(places)) = result {
            places.into_iter().for_each(|key| self.arrive(cx, key, WindowEntry::Unread));
        }
        self.expiry.end(None);
        self.expiry.mark_stale();
    }

    /// Whether failed messages of the queue can give up their positions.
    pub(super) fn may_set_aside(&self, queue: QueueId) -> bool {
        queue.part().is_none() && queue != QueueId::DEAD_LETTER && self.exclusive.reader(queue).is_none()
    }

    /// Locks a delayed message without a key for its move to `+later`, if its retry is far away or the window has too
    /// many (Q11), and returns whether it has. A receive in order leaves it in place, unless no failure explains so long a
    /// delay: then the leader has changed between a postponement and its move (Q38).
    pub(super) fn set_aside(
        &mut self,
        cx: &StepContext<'_>,
        search: &mut Search,
        (key, id): (MessageKey, MessageId),
        status: &Status,
    ) -> bool {
        let delay = status.not_before.since(cx.now);
        let is_too_long = if search.in_order && !is(Mutant::SetsAsideInOrder) {
            let retry = cx.state.queue(key.queue).map(|queue| &queue.settings.retry);
            let Status { attempts, abandoned, .. } = *status;
            let steps = [attempts, abandoned.saturating_sub(1), attempts.max(abandoned).saturating_add(1)];
            let longest = steps.into_iter().filter_map(|step| Some(retry?.after(step))).max().unwrap_or_default();
            let spread = if abandoned > 1 { SPREAD_STEP_MAX * SPREAD_STEPS } else { Duration::ZERO };
            delay > longest.max(RETRY_IN_PLACE_MAX).saturating_add(spread)
        } else {
            delay > RETRY_IN_PLACE_MAX || self.ready.get(key.queue).is_some_and(Window::delays_full)
        };
        let moves = is_too_long && self.may_set_aside(key.queue);
        if moves {
            self.locks.lock(key, Owner::Command);
            self.returned.set_aside(&key, id);
            self.awaited.remove(&key);
            search.deferred.push(key);
        }
        moves
    }

    /// Moves failed messages, which the caller has locked, to `+later` until their retry.
    pub(super) fn defer_retries(&mut self, cx: &mut StepContext<'_>, messages: Vec<MessageKey>) {
        if !messages.is_empty() {
            let command = Command::SetAside { messages: messages.clone() };
            self.in_flight.propose(cx.out, command, Continuation::Expire { messages, from_scan: false });
        }
    }
}
