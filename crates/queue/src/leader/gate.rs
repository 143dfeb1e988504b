//! Decides whether a receive may take a message now: by the queue's exclusive reader (P23), its pause, its backoff
//! (Q35), its limits (Q39) and an ordered replay (Q62). Taking a message needs a [`Permit`], which only [`Gate::admit`]
//! makes. The searches decide which message it is.

use std::cell::OnceCell;

use handfast_mutants::{Mutant, is};
use handfast_protocol::settings::Rate;
use handfast_protocol::{ConnectionId, Xid};

use super::Manager;
use super::context::StepContext;
use super::throttle::Pacing;
use super::waiting::Waiter;
use crate::{MessageKey, QueueId, SettingsInForce};

/// The kinds of receives, for which different rules hold.
#[derive(Clone, Copy)]
pub(super) enum Receive<'a> {
    Waiting(&'a Waiter),
    /// A waiting receive, for the next message of the ordered replay.
    Replay(&'a Waiter),
    /// For a new transaction behind these branches of a chain (C1).
    Ahead(&'a [Xid]),
    /// Another message for a request that was admitted in this step, such as a batch.
    Further,
    /// By position. It cannot wait, so it counts toward the limits without being subject to them.
    AtPosition,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Denied {
    /// Another connection reads the queue exclusively, or this one has lost its lease.
    NotReader,
    Paused,
    /// The backoff, `max-rate`, or the steps of an upgrade (Q71) or of a return (Q72) delay all waiting receives.
    TooEarly,
    /// Other transactions must end, or be served, first.
    BehindOthers,
}

/// Lets a connection take one message of a queue in the current step.
#[derive(Debug)]
pub struct Permit {
    pub(super) queue: QueueId,
    pub(super) connection: ConnectionId,
    rate: Option<Rate>,
    /// For a receive ahead, whether only its chain is working on keys of the queue (Q74).
    pub(super) is_alone: bool,
}

impl Permit {
    /// Counts the delivery of `key` toward `max-rate`.
    pub(super) fn consume(self, cx: &StepContext<'_>, pacing: &mut Pacing, key: MessageKey) {
        assert_eq!(self.queue, key.queue, "a permit is for one queue");
        if let Some(rate) = self.rate {
            pacing.note_delivery(cx, self.queue, rate);
        }
    }
}

/// The rules of one queue. It borrows the leader, so what it has counted cannot become stale.
pub(super) struct Gate<'a> {
    manager: &'a Manager,
    cx: &'a StepContext<'a>,
    queue: QueueId,
    settings: Option<&'a SettingsInForce>,
    is_at_max_active: OnceCell<bool>,
    committing: OnceCell<u64>,
}

impl Manager {
    pub(super) fn gate<'a>(&'a self, cx: &'a StepContext<'a>, queue: QueueId) -> Gate<'a> {
        let settings = cx.state.queue(queue).map(|record| -> &SettingsInForce { &record.settings });
        Gate { manager: self, cx, queue, settings, is_at_max_active: OnceCell::new(), committing: OnceCell::new() }
    }
}

impl Gate<'_> {
    #[inline]
    pub fn admit(&self, connection: ConnectionId, receive: Receive<'_>) -> Result<Permit, Denied> {
        if !self.manager.exclusive.admits(self.queue, connection) {
            return Err(Denied::NotReader);
        }
        if self.is_paused() {
            return Err(Denied::Paused);
        }
        let is_behind = match receive {
            Receive::AtPosition => false,
            _ if self.cx.state.is_indexing(self.queue) || self.manager.removals.returns_to(self.queue) => {
                return Err(Denied::TooEarly);
            }
            Receive::Waiting(waiter) | Receive::Replay(waiter) if waiter.is_barred => true,
            Receive::Waiting(_) | Receive::Further | Receive::Ahead(_) if self.cx.state.is_replaying(self.queue) => {
                true
            }
            Receive::Further if is(Mutant::BatchesPastRate) => false,
            Receive::Waiting(waiter) if is(Mutant::KeysPassLimits) && waiter.key.is_some() => false,
            Receive::Waiting(waiter) if is(Mutant::SelectorsPassLimits) && waiter.selector.is_some() => false,
            _ if self.is_too_early() => return Err(Denied::TooEarly),
            Receive::Further => false,
            Receive::Waiting(waiter) | Receive::Replay(waiter) => self.is_waiter_behind(waiter),
            Receive::Ahead(chain) => self.is_chain_behind(chain),
        };
        if is_behind {
            return Err(Denied::BehindOthers);
        }
        let rate = self.settings.and_then(|settings| settings.max_rate);
        let is_in = |chain: &[Xid], id| self.manager.branches.get(id).is_some_and(|it| chain.contains(&it.xid));
        let is_alone =
            matches!(receive, Receive::Ahead(chain) if self.manager.is_alone(self.queue, |id| is_in(chain, id)));
        Ok(Permit { queue: self.queue, connection, rate, is_alone })
    }

    pub fn admit_first<'w>(&self, waiters: impl IntoIterator<Item = &'w Waiter>) -> Option<(&'w Waiter, Permit)> {
        for waiter in waiters {
            match self.admit(waiter.connection, Receive::Waiting(waiter)) {
                Ok(permit) => return Some((waiter, permit)),
                Err(Denied::Paused | Denied::TooEarly) => break,
                Err(Denied::NotReader | Denied::BehindOthers) => {}
            }
        }
        None
    }

    /// Whether the pause, the backoff and the limits leave room for one more transaction.
    pub fn has_room(&self) -> bool {
        !self.is_paused() && !self.is_too_early() && !self.is_at_max_active()
    }

    fn is_paused(&self) -> bool {
        self.settings.is_some_and(|settings| settings.closed.to_receives())
    }

    fn is_too_early(&self) -> bool {
        let Gate { manager, cx, queue, .. } = *self;
        manager.failing.backoff(queue).is_some_and(|until| until > cx.now)
            || manager.pacing.waits_until(cx, queue).is_some()
    }

    fn limits(&self) -> Option<&SettingsInForce> {
        self.settings.filter(|settings| settings.limits_consumers())
    }

    fn is_at_max_active(&self) -> bool {
        let Some(limits) = self.limits() else { return false };
        *self.is_at_max_active.get_or_init(|| self.manager.has_holders(self.cx, self.queue, limits.max_active as usize))
    }

    /// An exclusive reader gets nothing while another branch holds a message of the queue, unless its commit is already
    /// proposed (P23). With another order than the default, each key has that rule instead.
    fn is_strict(&self) -> bool {
        self.manager.is_read_strictly(self.cx, self.queue)
    }

    fn is_waiter_behind(&self, waiter: &Waiter) -> bool {
        let Gate { manager, cx, queue, .. } = *self;
        let held = || waiter.branch.and_then(|id| manager.branches.get(id)).map_or(0, |branch| branch.held_on(queue));
        let others_hold = || {
            held() != manager.locks.count(queue)
                || cx.state.in_doubt_on(queue) > self.committing() && !is(Mutant::ReadsPastHeld)
        };
        self.is_at_max_active() && held() == 0 || self.is_strict() && others_hold()
    }

    fn is_chain_behind(&self, chain: &[Xid]) -> bool {
        let Gate { manager, cx, queue, .. } = *self;
        let others_hold = || {
            let passed =
                self.committing() + chain.iter().map(|xid| manager.count_held(cx.state, xid, queue)).sum::<u64>();
            cx.state.in_doubt_on(queue) + manager.locks.count(queue) as u64 > passed && !is(Mutant::ReadsPastOtherChain)
        };
        self.limits().is_some() || manager.waiting.has_unselecting(queue) || self.is_strict() && others_hold()
    }

    /// The number of the queue's messages that are held by prepared branches whose commit is proposed.
    fn committing(&self) -> u64 {
        let Gate { manager, cx, queue, .. } = *self;
        let held = |xid: &Xid| {
            let receives = cx.state.branch(xid).into_iter().flat_map(|branch| &branch.receives);
            receives.filter(|key| key.queue == queue).count() as u64
        };
        if is(Mutant::ReadsPastUndecided) {
            return cx.state.branches().map(held).sum();
        }
        *self.committing.get_or_init(|| manager.committing.iter().map(held).sum())
    }
}
