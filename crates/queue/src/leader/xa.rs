//! The XA operations (XA+ 2.3) on branches of external coordinators.

use std::time::Duration;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{
    AbortCause, Caller, ConnectionId, Outcome, PrepareVote, RollbackReason, Timestamp, UserId, Xid,
};

use super::branch::{LiveBranch, Phase};
use super::completion::RespondTo;
use super::context::{Reply, StepContext};
use super::in_flight::Continuation;
use super::limits::{ASSOCIATIONS_MAX, BRANCH_BYTES, BRANCH_TIMEOUT_DEFAULT, BRANCH_TIMEOUT_MAX, RECOVER_MAX};
use super::phase_two::PhaseTwo;
use super::timers::Timer;
use super::{Manager, RequestRefused, Response, Space};
use crate::{Blame, Command, ForeignCommand, StageId};

/// The format id of the null xid, -1 (XA+ 4.2).
const FORMAT_NULL: u32 = u32::MAX;

impl Manager {
    /// Starts a branch that no connection is associated with.
    pub fn start(&mut self, xid: Xid, user: UserId, now: Timestamp, deadline: Timestamp) -> Result<(), RequestRefused> {
        if self.branches.find(&xid).is_some() {
            return Err(RequestRefused::DuplicateXid { xid });
        }
        let stage = StageId(self.ordinals.allocate()?);
        self.charge(BRANCH_BYTES, 0)?;
        let id = self.branches.insert(LiveBranch::new(xid, user, now, deadline, stage));
        self.timers.set(deadline, Timer::Branch(id));
        Ok(())
    }

    /// XA+ xa_start: XAER_DUPID for a branch that is known in any state.
    pub(super) fn start_branch(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        xid: &Xid,
        timeout: Duration,
    ) -> Reply {
        if xid.format_id == FORMAT_NULL || xid.gtrid.as_bytes().is_empty() {
            return Err(RequestRefused::NullXid.into());
        }
        let is_stored = cx.state.is_prepared(xid) || cx.state.awaits_release(xid) || cx.state.forced(xid).is_some();
        if is_stored || self.deferred.has_command(xid) {
            return Err(RequestRefused::DuplicateXid { xid: xid.clone() }.into());
        }
        let timeout = if timeout.is_zero() { BRANCH_TIMEOUT_DEFAULT } else { timeout.min(BRANCH_TIMEOUT_MAX) };
        self.start(xid.clone(), caller.user, cx.now, cx.now.after(timeout))?;
        self.join_branch(caller.connection, xid)
    }

    /// XA+ xa_start with TMJOIN or TMRESUME (P101).
    pub(super) fn join_branch(&mut self, connection: ConnectionId, xid: &Xid) -> Reply {
        let (id, branch) = self.branches.undecided(xid)?;
        if branch.connections.len() >= ASSOCIATIONS_MAX && !branch.connections.contains(&connection) {
            return Err(RequestRefused::TooManyAssociations { xid: xid.clone(), limit: ASSOCIATIONS_MAX }.into());
        }
        branch.connections.insert(connection);
        branch.phase = Phase::Active;
        self.connections.entry(connection).branches.insert(id);
        Ok(Some(Response::Done))
    }

    /// XA+ xa_end with TMSUCCESS or TMSUSPEND. It ends only this connection's association (P101), so a second call
    /// changes nothing.
    pub(super) fn end_branch(&mut self, cx: &mut StepContext<'_>, connection: ConnectionId, xid: &Xid) -> Reply {
        let (id, branch) = self.branches.undecided(xid)?;
        branch.connections.remove(&connection);
        if branch.connections.is_empty() {
            self.close(cx, id, Phase::Idle);
        } else {
            for wait in branch.waits.clone() {
                if self.waiting.get(wait).is_some_and(|waiter| waiter.connection == connection) {
                    self.end_wait(cx, wait, Err(RequestRefused::TransactionNotActive { xid: xid.clone() }));
                }
            }
        }
        self.connections.close(connection, |connection| {
            connection.branches.remove(&id);
        });
        Ok(Some(Response::Done))
    }

    /// XA+ xa_prepare. A branch with no work votes read-only and ends. Preparing a prepared branch again returns the
    /// same vote.
    pub(super) fn prepare(&mut self, cx: &mut StepContext<'_>, caller: &Caller, xid: &Xid) -> Reply {
        refuse_forced(cx, xid)?;
        if cx.state.is_prepared(xid) {
            return Ok(Some(Response::Voted(PrepareVote::Commit)));
        }
        let (id, branch) = self.branches.idle(xid)?;
        if branch.is_empty() {
            self.freeze(cx, id, Phase::Deciding);
            if !is(Mutant::KeepsReadOnly) {
                self.branch_done(id, false);
            }
            return Ok(Some(Response::Voted(PrepareVote::ReadOnly)));
        }
        if self.space == Space::Exhausted || self.space == Space::Low && !branch.has_received() {
            return Err(RequestRefused::NoSpace { reserve: self.sizes.reserve_bytes }.into());
        }
        let work = branch.take_work();
        // A branch of a Handfast coordinator belongs to the user of that coordinator (S9).
        let command = if xid.format_id != Xid::FORMAT_HANDFAST {
            Command::Foreign(ForeignCommand::Prepare { xid: xid.clone(), work, user: branch.user })
        } else {
            Command::Prepare { xid: xid.clone(), work }
        };
        self.freeze(cx, id, Phase::Deciding);
        self.propose_for(cx, xid, command, Continuation::PrepareBranch { branch: id, request: caller.request })
    }

    /// XA+ xa_commit: TMONEPHASE for an ended branch, plain for a prepared one; anything else is XAER_PROTO.
    pub(super) fn commit(&mut self, cx: &mut StepContext<'_>, caller: &Caller, xid: &Xid, one_phase: bool) -> Reply {
        refuse_forced(cx, xid)?;
        if cx.state.is_prepared(xid) {
            if one_phase {
                return Err(RequestRefused::PreparedAlready { xid: xid.clone() }.into());
            }
            let command = Command::CommitPrepared { xid: xid.clone(), hold: false };
            let continuation = PhaseTwo::new(cx.state, caller.request, xid, Outcome::Committed);
            return self.propose_for(cx, xid, command, Continuation::PhaseTwo(continuation));
        }
        if cx.state.awaits_release(xid) {
            return self.release_branch(cx, caller, xid);
        }
        if !one_phase {
            self.branches.undecided(xid)?;
            return Err(RequestRefused::NotPrepared { xid: xid.clone() }.into());
        }
        let (id, branch) = self.branches.idle(xid)?;
        if branch.is_empty() {
            self.freeze(cx, id, Phase::Deciding);
            self.branch_done(id, false);
            return Ok(Some(Response::Done));
        }
        let command = Command::Commit { xid: xid.clone(), work: branch.take_work(), hold: false };
        self.freeze(cx, id, Phase::Deciding);
        self.propose_for(cx, xid, command, Continuation::CommitBranch { branch: id, request: caller.request })
    }

    /// XA+ xa_rollback. The rollback of a prepared branch counts no attempt, because its consumer had finished without
    /// an error (P22). It may count as abandoned, because another resource may refuse the same work every time (P103).
    pub(super) fn rollback_requested(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        xid: &Xid,
        reason: Option<RollbackReason>,
        mut blame: Option<Blame>,
    ) -> Reply {
        refuse_forced(cx, xid)?;
        self.blame_missing(xid, &mut blame);
        if cx.state.awaits_release(xid) {
            return Err(RequestRefused::AwaitsRelease { xid: xid.clone() }.into());
        }
        if cx.state.is_prepared(xid) {
            // Only a Handfast coordinator gives a reason, and knows that rows may be stored (P129).
            let counts = |blame: &Blame| match blame {
                Blame::Reject { .. } => reason.is_some(),
                blame => matches!(
                    blame,
                    Blame::Unknown { .. }
                        | Blame::Outage { .. }
                        | Blame::Schema { .. }
                        | Blame::Conflict { .. }
                        | Blame::Postponed { .. }
                        | Blame::Dropped
                ),
            };
            let blame = blame.filter(|blame| counts(blame) && !is(Mutant::ForgivesPrepared));
            let continuation = PhaseTwo::new(cx.state, caller.request, xid, Outcome::RolledBack);
            let continuation = Continuation::PhaseTwo(PhaseTwo { blame, ..continuation });
            return self.propose_for(cx, xid, Command::RollbackPrepared { xid: xid.clone() }, continuation);
        }
        match self.branches.undecided(xid) {
            Ok((id, _)) => {
                self.roll_back(
                    cx,
                    id,
                    reason.unwrap_or(RollbackReason::Requested),
                    blame,
                    RespondTo::Caller(caller.request),
                );
                Ok(None)
            }
            Err(RequestRefused::RolledBack { .. }) => Ok(Some(Response::Done)),
            Err(refused) => Err(refused.into()),
        }
    }

    /// Rolls back for a Handfast coordinator (P117). A prepared branch may no longer know whether it has received a
    /// batch, so every failure but a rejection counts in `abandoned` there (Q30).
    pub(super) fn abort(&mut self, cx: &mut StepContext<'_>, caller: &Caller, xid: &Xid, cause: AbortCause) -> Reply {
        let AbortCause { reason, blame, is_outage } = cause;
        if is_outage {
            self.note_outage(xid, super::Outage::Seen);
        }
        if let Some((id, _)) = self.branches.find(xid).filter(|(_, branch)| branch.phase == Phase::Held) {
            self.end_hold(cx, id, blame, RespondTo::Caller(caller.request));
            return Ok(None);
        }
        let blame = if cx.state.is_prepared(xid) { blame.map(Blame::of_batch) } else { blame };
        self.rollback_requested(cx, caller, xid, Some(RollbackReason::Coordinator { reason }), blame)
    }

    /// XA+ xa_forget. It also succeeds without a heuristic record, so that it can be repeated. A held branch is
    /// released, because its coordinator will not commit it again (P201).
    pub(super) fn forget(&mut self, cx: &mut StepContext<'_>, caller: &Caller, xid: &Xid) -> Reply {
        if cx.state.awaits_release(xid) {
            return self.release_branch(cx, caller, xid);
        }
        if cx.state.forced(xid).is_none() {
            return Ok(Some(Response::Done));
        }
        let command = Command::Foreign(ForeignCommand::Forget { xid: xid.clone() });
        self.propose_for(cx, xid, command, Continuation::Confirm { request: caller.request })
    }

    /// XA+ xa_recover: returns a page of the prepared and the forced branches in xid order, without those that belong
    /// to another user than `of` (P105). Branches of Handfast's coordinators are omitted, because a transaction manager
    /// rolls back branches that it does not recognize (P100).
    pub(super) fn recover(cx: &StepContext<'_>, of: Option<UserId>, after: Option<&Xid>, limit: usize) -> Response {
        let is_listed = |xid: &&Xid| {
            let is_others = of.zip(cx.state.user_of_branch(xid)).is_some_and(|(asker, owner)| asker != owner);
            xid.format_id != Xid::FORMAT_HANDFAST && !is_others
        };
        let listed = cx.state.recoverable_after(after).filter(is_listed);
        Response::Branches(listed.take(limit.min(RECOVER_MAX)).cloned().collect())
    }
}

/// XA_HEURCOM and XA_HEURRB (P104).
pub(super) fn refuse_forced(cx: &StepContext<'_>, xid: &Xid) -> Result<(), RequestRefused> {
    match cx.state.forced(xid) {
        Some(forced) => Err(RequestRefused::Heuristic { xid: xid.clone(), outcome: forced.outcome }),
        None => Ok(()),
    }
}
