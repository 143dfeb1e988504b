//! The leader's invariants, which tests and the simulation check after every step.

use handfast_protocol::GlobalId;

use super::Coordinator;
use super::awaits::{Blame, DelegatedAwaits, HoldingAwaits, InDoubtAwaits};
use super::calls::ResourceCall;
use super::timer::Timer;
use super::transaction::{LiveTransaction, Phase};
use crate::state::InvariantBroken;

impl Coordinator {
    /// Checks these invariants:
    ///
    /// - L1: a call, a round or a timer will end each wait of [`super::awaits`], unless it is for an operator.
    /// - L2: a timer will end each pause of a session (P160), and each delay of a `Go` (P161).
    pub fn check_invariants(&self) -> Result<(), InvariantBroken> {
        let broken = |number, what| Err(InvariantBroken { number, what });
        for (id, live) in &self.transactions {
            if !self.will_go_on(*id, live) {
                return broken("L1", format!("nothing will end the wait of {id} in the phase {:?}", live.phase));
            }
        }
        let pauses = self.paused.values().copied().map(Timer::Lookup);
        match pauses.chain(self.delayed_gos.keys().copied().map(Timer::Go)).find(|timer| !self.timers.has(timer)) {
            Some(timer) => broken("L2", format!("the timer {timer:?} is not set")),
            None => Ok(()),
        }
    }

    fn will_go_on(&self, id: GlobalId, live: &LiveTransaction) -> bool {
        let (Phase::Holding(_) | Phase::Delegated(_) | Phase::InDoubt(_), Some(name)) = (live.phase, &live.last) else {
            return true;
        };
        let attachment = &self.attachments[name];
        let is_due = |call| attachment.queue.contains(&call) || self.calls.values().any(|(_, made)| *made == call);
        let is_queried = || attachment.checks.will_check(id) || self.timers.has(&Timer::Fence(id));
        let will_blame = |blame| match blame {
            Blame::FromOwner => self.timers.has(&Timer::Blame(id)),
            Blame::FromAbsenceRow => is_due(ResourceCall::ReadAbsence { id }),
        };
        match live.phase {
            Phase::Holding(HoldingAwaits::Query(_)) if live.awaits_owner() => self.timers.has(&Timer::Deadline(id)),
            Phase::Holding(HoldingAwaits::Query(_)) => is_queried(),
            Phase::Holding(HoldingAwaits::Operator) => true,
            Phase::Delegated(DelegatedAwaits::Query(_)) => self.timers.has(&Timer::Silence(id)),
            Phase::Delegated(DelegatedAwaits::Blame(blame)) => will_blame(blame),
            Phase::Delegated(DelegatedAwaits::SendRows) => self.is_checking_rows(id),
            Phase::InDoubt(awaits) => match awaits {
                InDoubtAwaits::Query(_) => is_queried(),
                InDoubtAwaits::Blame(blame) => will_blame(blame),
                InDoubtAwaits::SendRows => self.is_checking_rows(id),
                InDoubtAwaits::Fence => is_due(ResourceCall::Fence { id }),
                InDoubtAwaits::Lookup(_) | InDoubtAwaits::RepeatedLookup(_) => {
                    is_due(ResourceCall::LookUpMarker { id })
                }
                InDoubtAwaits::Move(_) => self.timers.has(&Timer::Fence(id)),
                InDoubtAwaits::Operator(_) => true,
            },
            _ => true,
        }
    }
}
