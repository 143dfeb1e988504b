//! Completes branches: unlocks their messages, or hands them to the failure policy.

use handfast_mutants::{Mutant, is};
use handfast_protocol::{ConnectionId, RequestId, RollbackReason, Xid};

use super::branch::{BranchId, LiveBranch, Phase};
use super::context::StepContext;
use super::failures::Failure;
use super::locks::Owner;
use super::timers::Timer;
use super::{Manager, RequestRefused, Response};
use crate::{Blame, MessageKey, QueueId};

/// The caller that receives the response to a rollback, if any.
#[derive(Debug, Clone, Copy)]
pub(super) enum RespondTo {
    Caller(RequestId),
    Nobody,
}

impl Manager {
    /// Closes the branch to further operations, ends its waiting receives and cancels its timeout (D6).
    pub(super) fn freeze(&mut self, cx: &mut StepContext<'_>, id: BranchId, phase: Phase) {
        let branch = self.branches.get(id).expect("only a live branch is frozen");
        self.timers.cancel(branch.deadline, Timer::Branch(id));
        self.close(cx, id, phase);
    }

    /// Closes the branch to further operations, and ends its waiting receives.
    pub(super) fn close(&mut self, cx: &mut StepContext<'_>, id: BranchId, phase: Phase) {
        let branch = self.branches.get_mut(id).expect("only a live branch is closed");
        branch.phase = phase;
        let refused = RequestRefused::TransactionNotActive { xid: branch.xid.clone() };
        for wait in branch.waits.clone() {
            self.end_wait(cx, wait, Err(refused.clone()));
        }
    }

    /// Removes the branch from all bookkeeping except its locks and staged data.
    fn remove_branch(&mut self, id: BranchId) -> LiveBranch {
        let branch = self.branches.remove(id);
        assert!(branch.waits.is_empty(), "the waits of a branch end before it");
        self.timers.cancel(branch.deadline, Timer::Branch(id));
        for connection in &branch.connections {
            self.connections.close(*connection, |connection| {
                connection.branches.remove(&id);
            });
        }
        self.active.release(branch.charge);
        self.release_capacity_of(&branch);
        branch
    }

    /// Cleans up after the branch's commit or prepare was applied. The state now holds its work and, if it is prepared,
    /// its locks.
    pub(super) fn branch_done(&mut self, id: BranchId, is_prepared: bool) {
        let branch = self.remove_branch(id);
        if !is_prepared {
            branch.locked().for_each(|key| self.note_consumed(&key, branch.consumer.origin));
        } else if !branch.receives.is_empty() {
            self.failures.prepared.insert(branch.xid.clone(), branch.consumer);
            self.failures.in_doubt.extend(branch.locked().filter(|key| self.locks.is_returning(key)));
        }
        self.staged.release(branch.staged_charge);
        branch.locked().for_each(|key| self.unlock_removed(&key));
        if branch.expires.is_some() {
            self.expiry.mark_stale();
        }
    }

    /// Rolls back a branch that no in-flight command can still commit or prepare. Its received messages return to their
    /// positions. With `blame`, they stay locked until one record has counted the attempt and applied its consequences
    /// (P22).
    pub(super) fn roll_back(
        &mut self,
        cx: &mut StepContext<'_>,
        id: BranchId,
        reason: RollbackReason,
        blame: Option<Blame>,
        to: RespondTo,
    ) {
        let branch = self.branches.get(id).expect("only a live branch is rolled back");
        let refused = RequestRefused::RolledBack { xid: branch.xid.clone(), reason: reason.clone() };
        for wait in branch.waits.clone() {
            self.end_wait(cx, wait, Err(refused.clone()));
        }
        if self.start_hold(cx.now, id, &reason, blame.as_ref()) {
            if let RespondTo::Caller(request) = to {
                cx.respond(request, Ok(Response::Done));
            }
            return;
        }
        let branch = self.remove_branch(id);
        if is(Mutant::LeaksMemoryBudget) {
            assert!(self.active.charge(branch.charge), "so much was released just above");
        }
        self.unstage(cx, branch.stage(), &branch.bodies, branch.staged_charge);
        let keys: Vec<MessageKey> = branch.locked().collect();
        let received_at = keys.iter().filter_map(|key| self.locks.get(key)).map(|lock| lock.since);
        let timed_out_since = (reason == RollbackReason::TimedOut).then(|| received_at.min()).flatten();
        self.give_back(cx, &branch.xid, Failure { keys, consumer: branch.consumer, blame, timed_out_since }, to);
        self.branches.remember(branch.xid, reason);
    }

    /// Handles the timeout of an undecided branch. The timeout counts against its messages, unless the consumer had
    /// finished and only the coordinator was late (P103).
    pub(super) fn time_out_branch(&mut self, cx: &mut StepContext<'_>, id: BranchId) {
        let phase = self.branches.get(id).map(|branch| branch.phase);
        if phase == Some(Phase::Held) {
            return self.end_hold(cx, id, None, RespondTo::Nobody);
        }
        assert!(phase.is_some_and(Phase::is_undecided), "the timer of a branch is cancelled when it ends");
        let blame = (phase == Some(Phase::Active)).then(Blame::timed_out);
        self.roll_back(cx, id, RollbackReason::TimedOut, blame, RespondTo::Nobody);
    }

    /// Rolls back the branch of a disconnected consumer, and counts `blame` against its messages (P22).
    pub(super) fn abandon(&mut self, cx: &mut StepContext<'_>, id: BranchId, blame: Option<&Blame>) {
        self.roll_back(cx, id, RollbackReason::Disconnected, blame.cloned(), RespondTo::Nobody);
    }

    /// Cleans up after a lost connection: its waits, unreferenced bodies, exclusive locks and the branches that it is
    /// associated with (P101). Ended branches belong only to their xid and survive.
    pub(super) fn disconnected(
        &mut self,
        cx: &mut StepContext<'_>,
        id: ConnectionId,
        blame: Option<&Blame>,
    ) -> Result<(), handfast_store::StoreError> {
        self.note_in_doubt(cx.state, Some(id));
        self.senders.disconnected(id);
        let connection = self.connections.remove(id);
        for wait in connection.waits {
            // The other receives have a command in flight, which will consume their messages.
            if self.waiting.get(wait).is_some() {
                self.end_wait(cx, wait, Ok(Response::NoMessage(None)));
            }
        }
        for wait in connection.peeks {
            self.end_peek(cx, wait, Ok(None));
        }
        self.forget_messages_of(cx, id);
        for (queue, wait) in connection.openers {
            self.time_out_opener(cx, queue, wait);
        }
        for (queue, wait) in connection.senders {
            self.end_sender(cx, queue, wait, Ok(Response::Done));
        }
        self.capacity.reserved_by(id).into_iter().for_each(|queue| self.cancel_reservation(id, queue));
        let bodies: Vec<_> = connection.bodies.into_iter().collect();
        self.drop_bodies(cx, &bodies);
        for branch in connection.branches {
            let Some(live) = self.branches.get_mut(branch).filter(|live| live.phase == Phase::Active) else { continue };
            if is(Mutant::ForgivesLostAssociation) && live.connections.len() > 1 {
                live.connections.remove(&id);
            } else {
                self.abandon(cx, branch, blame);
            }
        }
        for queue in self.exclusive.queues_of(id) {
            self.abandon_read(cx, queue, id, blame);
            self.release_exclusive(cx, queue);
        }
        self.exclusive.forget_lost(id, None);
        connection.temporary_queues.iter().for_each(|name| self.abandon_temporary(cx, name));
        Ok(())
    }

    /// Returns the branches that are being completed and accept no more operations.
    pub fn closing(&self) -> impl Iterator<Item = &Xid> {
        self.branches
            .iter()
            .map(|(_, branch)| branch)
            .filter(|branch| !branch.phase.is_undecided())
            .map(|branch| &branch.xid)
    }

    /// The undecided branches that hold messages of a queue.
    pub(super) fn undecided_on(&self, queue: QueueId) -> std::collections::BTreeSet<BranchId> {
        let (from, through) = super::purge::full_range(queue);
        let owners = self.locks.range(from, through).filter_map(|(_, lock)| match lock.owner {
            Owner::Branch(id) => Some(id),
            Owner::Command => None,
        });
        let undecided = |id: &BranchId| self.branches.get(*id).is_some_and(|branch| branch.phase.is_undecided());
        owners.filter(undecided).collect()
    }
}
