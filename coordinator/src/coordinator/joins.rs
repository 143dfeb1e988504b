//! Joins without an early marker, as at PostgreSQL and with two phases. Only the client can find out that its program
//! has ended the database's transaction, so a rollback that the owner has not requested waits for the owner (P129).

use handfast_mutants::{Mutant, is};
use handfast_protocol::{CountedBlame, GlobalId, RollbackReason};

use super::chains::Turn;
use super::timer::Timer;
use super::transaction::Phase;
use super::{Action, Context, Coordinator};
use crate::{KnownOutcome, RequestRefused, Response};

impl Coordinator {
    pub(super) fn note_join(&mut self, cx: &mut Context<'_>, id: GlobalId) {
        let Some(owner) = self.connection_of(id).filter(|_| self.is_active(id)) else { return };
        self.joining.insert(owner);
        cx.out.push(Action::HoldLocal { id });
    }

    /// Whether the transaction can have a join, which need not be enlisted. Its local branch then starts as after
    /// [`Action::HoldLocal`].
    pub fn may_have_join(&self, id: GlobalId) -> bool {
        !self.joining.is_empty() && self.connection_of(id).is_some_and(|owner| self.joining.contains(&owner))
    }

    /// Whether the owner may still reject the messages of a rollback that begins now. It checks its join before the
    /// commit request, or during that request if the join is the only resource.
    pub(super) fn awaits_join(&self, id: GlobalId, reason: &RollbackReason) -> bool {
        let transaction = &self.transactions[&id];
        let is_unchecked = match reason {
            RollbackReason::Refused { .. } | RollbackReason::Operator => transaction.phase == Phase::Active,
            RollbackReason::Conflict => transaction.last.is_some() && transaction.branches.is_empty(),
            _ => false,
        };
        is_unchecked && self.may_have_join(id) && transaction.link.turn == Turn::Now && !is(Mutant::ReturnsBeforeOwner)
    }

    pub(super) fn hold_for_join(
        &mut self,
        cx: &mut Context<'_>,
        id: GlobalId,
        reason: RollbackReason,
        blame: Option<CountedBlame>,
    ) {
        let is_committing = self.transactions[&id].phase != Phase::Active;
        cx.out.push(Action::HoldLocal { id });
        self.enter_holding(cx, id, &reason, blame);
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        self.timers.set(transaction.deadline, Timer::Deadline(id));
        let [committers, watchers] = [&mut transaction.committers, &mut transaction.watchers].map(std::mem::take);
        let outcome = Ok(Response::Outcome(KnownOutcome::RolledBack(reason.clone())));
        self.respond_all(cx, watchers, &outcome);
        // An owner requests a rollback after a refusal, and none after an outcome.
        let response = if is_committing { Err(RequestRefused::RolledBack { id, reason }) } else { outcome };
        self.respond_all(cx, committers, &response);
    }

    /// Of the owner's `blame`, only a rejection counts.
    pub(super) fn release_join(&mut self, cx: &mut Context<'_>, id: GlobalId, blame: Option<CountedBlame>) {
        let transaction = self.transactions.get_mut(&id).expect("the caller found it");
        let blame = blame.filter(|blame| matches!(blame, CountedBlame::Reject { .. })).or(transaction.blame.take());
        let reason = transaction.reason.clone();
        self.discard(cx, id, reason, blame);
    }
}
