//! Acquires, releases and revokes exclusive read access to a queue (P23).

use std::time::Duration;

use handfast_protocol::{Caller, ConnectionId, QueueName, Timestamp, UserId};

use super::branch::{LiveBranch, Phase};
use super::context::{Reply, StepContext};
use super::exclusive::Opener;
use super::limits::{LEASE, WAITING_PER_QUEUE_MAX};
use super::queues::{named, receivable};
use super::timers::Timer;
use super::waiting::WaitId;
use super::{Manager, RequestRefused, Response};
use crate::{Blame, QueueId};

impl Manager {
    pub(super) fn open_exclusive(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        name: &QueueName,
        wait: Duration,
    ) -> Reply {
        let queue = receivable(cx, name)?;
        let Caller { request, connection, user } = *caller;
        if self.exclusive.reader(queue).is_none_or(|reader| reader == connection) {
            self.grant_exclusive(cx, queue, connection, user);
            return Ok(Some(Response::Done));
        }
        if wait.is_zero() {
            return Err(RequestRefused::SharingViolation { name: name.clone() }.into());
        }
        if self.exclusive.waiting(queue) >= WAITING_PER_QUEUE_MAX {
            let limit = WAITING_PER_QUEUE_MAX;
            return Err(RequestRefused::TooManyWaiting { name: name.clone(), limit }.into());
        }
        let id = self.waiting.next_id();
        let deadline = cx.now.after(wait);
        self.exclusive.wait(queue, Opener { id, request, connection, user, deadline });
        self.connections.entry(connection).openers.insert((queue, id));
        self.timers.set(deadline, Timer::Opener(queue, id));
        Ok(None)
    }

    /// Grants exclusive access. Receives of other connections are refused from now on, including those already waiting.
    /// Other branches keep the messages that they hold.
    fn grant_exclusive(&mut self, cx: &mut StepContext<'_>, queue: QueueId, connection: ConnectionId, user: UserId) {
        let until = cx.now.after(LEASE);
        let before = self.exclusive.grant(queue, connection, user, until);
        self.rearm_lease(connection, before, until);
        let refused = sharing_violation(cx, queue);
        self.end_waits(cx, queue, |waiter| waiter.connection != connection, &refused);
    }

    fn rearm_lease(&mut self, connection: ConnectionId, before: Option<Timestamp>, until: Timestamp) {
        if let Some(before) = before {
            self.timers.cancel(before, Timer::Lease(connection));
        }
        self.timers.set(until, Timer::Lease(connection));
    }

    pub(super) fn keep_alive(&mut self, now: Timestamp, connection: ConnectionId) {
        let until = now.after(LEASE);
        if let Some(before) = self.exclusive.renew(connection, until) {
            self.rearm_lease(connection, Some(before), until);
        }
    }

    pub(super) fn close_exclusive(&mut self, cx: &mut StepContext<'_>, caller: &Caller, name: &QueueName) -> Reply {
        let queue = named(cx, name)?.id;
        self.exclusive.forget_lost(caller.connection, Some(queue));
        if self.exclusive.reader(queue) == Some(caller.connection) {
            self.release_exclusive(cx, queue);
        }
        Ok(Some(Response::Done))
    }

    /// Releases the exclusive lock. The next waiting request acquires it; if there is none, any connection can receive.
    pub(super) fn release_exclusive(&mut self, cx: &mut StepContext<'_>, queue: QueueId) {
        let Some((connection, over)) = self.exclusive.release(queue) else { return };
        if let Some(until) = over {
            self.timers.cancel(until, Timer::Lease(connection));
        }
        self.dirty_queues.insert(queue);
        if let Some(opener) = self.exclusive.next_opener(queue) {
            self.close_opener(queue, &opener);
            self.grant_exclusive(cx, queue, opener.connection, opener.user);
            cx.respond(opener.request, Ok(Response::Done));
        }
    }

    fn close_opener(&mut self, queue: QueueId, opener: &Opener) {
        self.timers.cancel(opener.deadline, Timer::Opener(queue, opener.id));
        self.connections.close(opener.connection, |connection| {
            connection.openers.remove(&(queue, opener.id));
        });
    }

    pub(super) fn time_out_opener(&mut self, cx: &mut StepContext<'_>, queue: QueueId, id: WaitId) {
        let opener = self.exclusive.remove_opener(queue, id).expect("the timer of an opener is cancelled when it ends");
        self.close_opener(queue, &opener);
        let refused = sharing_violation(cx, queue);
        cx.respond(opener.request, Err(refused));
    }

    /// Releases the exclusive lock of a queue that is being deleted, and refuses the requests waiting for it.
    pub(super) fn end_exclusive(&mut self, cx: &mut StepContext<'_>, queue: QueueId, refused: &RequestRefused) {
        while let Some(opener) = self.exclusive.next_opener(queue) {
            self.close_opener(queue, &opener);
            cx.respond(opener.request, Err(refused.clone()));
        }
        self.release_exclusive(cx, queue);
    }

    /// Rolls back the active branches that last received from the queue through this connection, even if another
    /// connection started them, because they relied on exclusive access that is now lost. Ended branches no longer
    /// depend on their reader and are unaffected.
    pub(super) fn abandon_read(
        &mut self,
        cx: &mut StepContext<'_>,
        queue: QueueId,
        connection: ConnectionId,
        blame: Option<&Blame>,
    ) {
        for id in self.undecided_on(queue) {
            let read =
                |branch: &&LiveBranch| branch.phase == Phase::Active && branch.readers.get(&queue) == Some(&connection);
            if let Some(branch) = self.branches.get(id).filter(read) {
                // Only the coordinator knows the head of a chain, so nothing that was received ahead is blamed (C7).
                self.abandon(cx, id, blame.filter(|_| !branch.consumer.is_ahead));
            }
        }
    }

    /// Handles an expired lease. The reader's messages count as abandoned. It must reopen the queue before receiving
    /// again, because another reader may have received in between.
    pub(super) fn lose_lease(&mut self, cx: &mut StepContext<'_>, connection: ConnectionId) {
        for queue in self.exclusive.queues_of(connection) {
            self.revoke_exclusive(cx, queue, connection);
        }
    }

    pub(super) fn revoke_exclusive(&mut self, cx: &mut StepContext<'_>, queue: QueueId, connection: ConnectionId) {
        self.abandon_read(cx, queue, connection, Some(&Blame::Vanished));
        self.exclusive.note_lost(connection, queue);
        let refused = sharing_violation(cx, queue);
        self.end_waits(cx, queue, |waiter| waiter.connection == connection, &refused);
        self.release_exclusive(cx, queue);
    }
}

fn sharing_violation(cx: &StepContext<'_>, queue: QueueId) -> RequestRefused {
    let record = cx.state.queue(queue).expect("exclusive readers and waits end with their queue");
    RequestRefused::SharingViolation { name: record.name.clone() }
}
