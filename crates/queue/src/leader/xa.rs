//! The XA operations (XA+ 2.3) on branches of external coordinators.

use std::time::Duration;

use handfast_mutants::{Mutant, is};
use handfast_protocol::{Caller, ConnectionId, PrepareVote, RollbackReason, Timestamp, UserId, Xid};

use super::branch::{LiveBranch, Phase};
use super::completion::RespondTo;
use super::context::{Reply, StepContext};
use super::in_flight::Continuation;
use super::limits::{BRANCH_BYTES, RECOVER_MAX};
use super::timers::Timer;
use super::{Manager, RequestRefused, Response, Space};
use crate::{Blame, Command, StageId};

impl Manager {
    /// Starts a branch. If the branch has a connection, a disconnect rolls it back.
    pub fn start(
        &mut self,
        xid: Xid,
        user: UserId,
        connection: Option<ConnectionId>,
        deadline: Timestamp,
    ) -> Result<(), RequestRefused> {
        if self.branches.find(&xid).is_some() {
            return Err(RequestRefused::DuplicateXid { xid });
        }
        let stage = StageId(self.ordinals.allocate()?);
        self.charge(BRANCH_BYTES, 0)?;
        let id = self.branches.insert(LiveBranch::new(xid, user, connection, deadline, stage));
        self.timers.set(deadline, Timer::Branch(id));
        if let Some(connection) = connection {
            self.connections.entry(connection).branches.insert(id);
        }
        Ok(())
    }

    /// XA+ xa_start: XAER_DUPID for a branch that is known in any state.
    pub(super) fn start_branch(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        xid: Xid,
        timeout: Duration,
    ) -> Reply {
        if cx.state.is_prepared(&xid) {
            return Err(RequestRefused::DuplicateXid { xid }.into());
        }
        self.start(xid, caller.user, Some(caller.connection), cx.now.after(timeout))?;
        Ok(Some(Response::Done))
    }

    /// XA+ xa_end with TMSUCCESS. A second call changes nothing.
    pub(super) fn end_branch(&mut self, cx: &mut StepContext<'_>, xid: &Xid) -> Reply {
        let (id, branch) = self.branches.undecided(xid)?;
        let connection = branch.connection.take();
        self.close(cx, id, Phase::Idle);
        if let Some(connection) = connection {
            self.connections.close(connection, |connection| {
                connection.branches.remove(&id);
            });
        }
        Ok(Some(Response::Done))
    }

    /// XA+ xa_prepare. A branch with no work votes read-only and ends. Preparing a prepared branch again returns the
    /// same vote.
    pub(super) fn prepare(&mut self, cx: &mut StepContext<'_>, caller: &Caller, xid: &Xid) -> Reply {
        if cx.state.is_prepared(xid) {
            return Ok(Some(Response::Voted(PrepareVote::Commit)));
        }
        let (id, branch) = self.branches.idle(xid)?;
        if branch.is_empty() {
            self.freeze(cx, id, Phase::Deciding);
            if !is(Mutant::KeepsReadOnly) {
                self.branch_done(id);
            }
            return Ok(Some(Response::Voted(PrepareVote::ReadOnly)));
        }
        if self.space == Space::Low {
            return Err(RequestRefused::NoSpace { reserve: self.sizes.reserve_bytes }.into());
        }
        let command = Command::Prepare { xid: xid.clone(), work: branch.take_work() };
        self.freeze(cx, id, Phase::Deciding);
        let continuation = Continuation::PrepareBranch { branch: id, request: caller.request };
        self.in_flight.propose(cx.out, command, continuation);
        Ok(None)
    }

    /// XA+ xa_commit: TMONEPHASE for an ended branch, plain for a prepared one; anything else is XAER_PROTO.
    pub(super) fn commit(&mut self, cx: &mut StepContext<'_>, caller: &Caller, xid: &Xid, one_phase: bool) -> Reply {
        if let Some(prepared) = cx.state.branch(xid) {
            if one_phase {
                return Err(RequestRefused::PreparedAlready { xid: xid.clone() }.into());
            }
            let mut queues: Vec<_> = prepared.receives.iter().map(|key| key.queue).collect();
            queues.sort_unstable();
            queues.dedup();
            let command = Command::CommitPrepared { xid: xid.clone(), hold: false };
            let continuation = Continuation::CommitPrepared { request: caller.request, xid: xid.clone(), queues };
            self.in_flight.propose(cx.out, command, continuation);
            return Ok(None);
        }
        if !one_phase {
            self.branches.undecided(xid)?;
            return Err(RequestRefused::NotPrepared { xid: xid.clone() }.into());
        }
        let (id, branch) = self.branches.idle(xid)?;
        if branch.is_empty() {
            self.freeze(cx, id, Phase::Deciding);
            self.branch_done(id);
            return Ok(Some(Response::Done));
        }
        let command = Command::Commit { xid: xid.clone(), work: branch.take_work(), hold: false };
        self.freeze(cx, id, Phase::Deciding);
        let continuation = Continuation::CommitBranch { branch: id, request: caller.request };
        self.in_flight.propose(cx.out, command, continuation);
        Ok(None)
    }

    /// XA+ xa_rollback. The rollback of a prepared branch counts no attempt, because its consumer had finished without
    /// an error (P22).
    pub(super) fn rollback_requested(
        &mut self,
        cx: &mut StepContext<'_>,
        caller: &Caller,
        xid: &Xid,
        blame: Option<Blame>,
    ) -> Reply {
        if cx.state.is_prepared(xid) {
            let command = Command::RollbackPrepared { xid: xid.clone() };
            let continuation = Continuation::RollbackPrepared { request: caller.request, xid: xid.clone() };
            self.in_flight.propose(cx.out, command, continuation);
            return Ok(None);
        }
        match self.branches.find(xid) {
            Some((id, branch)) if branch.phase.is_undecided() => {
                self.roll_back(cx, id, RollbackReason::Requested, blame, RespondTo::Caller(caller.request));
                Ok(None)
            }
            Some(_) | None => Err(RequestRefused::TransactionNotActive { xid: xid.clone() }.into()),
        }
    }

    /// XA+ xa_recover: returns a page of the prepared branches in xid order. Branches of Handfast's coordinators are
    /// omitted, because a transaction manager rolls back branches that it does not recognize (P100).
    pub(super) fn recover(cx: &StepContext<'_>, after: Option<&Xid>, limit: usize) -> Response {
        let foreign = cx.state.branches_after(after).filter(|xid| xid.format_id != Xid::FORMAT_HANDFAST);
        Response::Branches(foreign.take(limit.min(RECOVER_MAX)).cloned().collect())
    }
}
