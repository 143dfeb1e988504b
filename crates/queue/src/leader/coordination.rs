//! The interface for the coordinator in the same server. The coordinator embeds the work of its branches in its own
//! commands, so that one log entry holds both the decision and the queue changes (D8).

use std::collections::BTreeSet;

use handfast_protocol::{Caller, QueueName, RollbackReason, Timestamp, UserId, Xid};
use handfast_store::{Store, StoreError};

use super::applied::ANY_DEAD_LETTER;
use super::branch::Phase;
use super::completion::RespondTo;
use super::context::StepContext;
use super::replies::SendKind;
use super::sends::Additions;
use super::window::WindowEntry;
use super::{Action, Manager, NewMessage, RequestRefused, Resolved};
use crate::state::State;
use crate::{Blame, MessageKey, QueueId, Work};

impl Manager {
    /// Whether the branch exists and is not being committed or prepared.
    pub fn is_active(&self, xid: &Xid) -> bool {
        self.branches.find(xid).is_some_and(|(_, branch)| branch.phase.is_undecided())
    }

    /// Whether a command that prepares or completes the branch of another coordinator is in flight.
    pub fn is_deciding(&self, xid: &Xid) -> bool {
        self.deferred.has_command(xid)
    }

    /// Whether the branch is in memory, or has rolled back recently.
    pub fn knows(&self, xid: &Xid) -> bool {
        self.branches.find(xid).is_some() || self.branches.reason(xid).is_some()
    }

    /// The user who started the branch, while it is in memory.
    pub fn user_of(&self, xid: &Xid) -> Option<UserId> {
        self.branches.find(xid).map(|(_, branch)| branch.user)
    }

    /// The number of messages that an active branch has received and locks.
    pub fn locked_by(&self, xid: &Xid) -> Option<usize> {
        self.branches.find(xid).map(|(_, branch)| branch.locked().count())
    }

    /// Freezes an active branch and returns its work, for a command that the caller proposes. The branch accepts no
    /// more operations and can no longer time out. Its locks are held until [`Manager::resolved`] or
    /// [`Manager::rollback`]. Empty work needs no command. If the branch no longer exists, the error gives the reason.
    pub fn end(
        &mut self,
        state: &State,
        store: &dyn Store,
        now: Timestamp,
        xid: &Xid,
        out: &mut Vec<Action>,
    ) -> Result<Work, RollbackReason> {
        let Ok((id, branch)) = self.branches.active(xid) else {
            return Err(self.branches.reason(xid).cloned().unwrap_or(RollbackReason::EpochEnded));
        };
        let work = branch.take_work();
        self.freeze(&mut StepContext { state, store, now, out }, id, Phase::Ended);
        Ok(work)
    }

    /// Adds messages to an active branch, like a send request.
    #[allow(clippy::too_many_arguments, reason = "the step's four, and the request's three")]
    pub fn send_in(
        &mut self,
        state: &State,
        store: &dyn Store,
        now: Timestamp,
        caller: &Caller,
        xid: &Xid,
        messages: Vec<NewMessage>,
        out: &mut Vec<Action>,
    ) -> Result<Result<(), RequestRefused>, StoreError> {
        let mut cx = StepContext { state, store, now, out };
        let sent = self.send_in_branch(&mut cx, caller, xid, messages, SendKind::Plain, Additions::default());
        self.finish_step(&mut cx)?;
        Ok(sent.map(drop))
    }

    /// Completes a frozen branch after the command that carried its work was applied or refused.
    pub fn resolved(
        &mut self,
        state: &State,
        store: &dyn Store,
        now: Timestamp,
        xid: &Xid,
        how: Resolved,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let mut cx = StepContext { state, store, now, out };
        let (id, branch) = self.branches.find(xid).expect("only a frozen branch is resolved");
        assert_eq!(branch.phase, Phase::Ended, "branch {xid} is resolved by who ended it");
        match how {
            Resolved::Committed(places) => {
                self.branch_done(id, false);
                places.into_iter().for_each(|key| self.arrive(&cx, key, WindowEntry::Fresh));
            }
            Resolved::Prepared => self.branch_done(id, true),
            Resolved::RolledBack => self.roll_back(&mut cx, id, RollbackReason::Conflict, None, RespondTo::Nobody),
        }
        self.finish_step(&mut cx)
    }

    /// Records that the caller has proposed the commit of a prepared branch. An exclusive reader may then receive the
    /// next messages, because whatever it does with them follows that commit in the log (P23).
    pub fn commit_proposed(
        &mut self,
        state: &State,
        store: &dyn Store,
        now: Timestamp,
        xid: Xid,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let Some(branch) = state.branch(&xid).filter(|_| !self.committing.contains(&xid)) else { return Ok(()) };
        self.note_committed(&xid, &branch.receives);
        let read_alone = |queue: &QueueId| self.exclusive.reader(*queue).is_some();
        let queues: BTreeSet<QueueId> = branch.receives.iter().map(|key| key.queue).filter(read_alone).collect();
        if !queues.is_empty() {
            self.committing.retain(|xid| state.is_prepared(xid));
            self.committing.push(xid);
            self.dirty_queues.extend(queues);
        } else if self.dirty_queues.is_empty() {
            return Ok(());
        }
        self.finish_step(&mut StepContext { state, store, now, out })
    }

    /// Rolls back an active or frozen branch. Does nothing if the branch no longer exists.
    #[allow(clippy::too_many_arguments, reason = "the step's four, and the rollback's three")]
    pub fn rollback(
        &mut self,
        state: &State,
        store: &dyn Store,
        now: Timestamp,
        xid: &Xid,
        reason: RollbackReason,
        blame: Option<Blame>,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let Some((id, branch)) = self.branches.find(xid) else { return Ok(()) };
        assert_ne!(branch.phase, Phase::Deciding, "branch {xid} is decided by a command of the manager's own");
        let mut cx = StepContext { state, store, now, out };
        self.roll_back(&mut cx, id, reason, blame, RespondTo::Nobody);
        self.finish_step(&mut cx)
    }

    /// Reports messages that a command of the caller unlocked: prepared receives that were rolled back or committed,
    /// and sends that were enqueued or released. Receives and purges that were waiting for them continue. `rolled_back`
    /// names the branch whose receives have failed, and its blame (P22).
    pub fn released(
        &mut self,
        state: &State,
        store: &dyn Store,
        now: Timestamp,
        keys: &[MessageKey],
        rolled_back: Option<(&Xid, Option<Blame>)>,
        out: &mut Vec<Action>,
    ) -> Result<(), StoreError> {
        let mut cx = StepContext { state, store, now, out };
        match rolled_back {
            Some((xid, blame)) => self.give_back_prepared(&mut cx, xid, keys, blame, RespondTo::Nobody),
            None => keys.iter().for_each(|key| self.arrive(&cx, *key, WindowEntry::Unread)),
        }
        // A purge may have waited for one of the messages, which may be a dead letter now.
        self.arrived_by(cx.state, ANY_DEAD_LETTER);
        self.schedule_expiry_check(now, keys);
        // Discarded prepared sends free capacity.
        self.dirty_queues.extend(self.capacity.wait_lists());
        self.finish_step(&mut cx)
    }

    /// Creates an outgoing queue before its first message, and returns the id that it will have. Returns `None` if the
    /// queue exists or the name does not refer to a remote's queue.
    pub fn open_ahead(
        &mut self,
        state: &State,
        store: &dyn Store,
        now: Timestamp,
        name: &QueueName,
        out: &mut Vec<Action>,
    ) -> Option<QueueId> {
        self.open_outgoing(&mut StepContext { state, store, now, out }, UserId::ADMINISTRATOR, name);
        self.opening.get(name).copied()
    }

    /// Whether any receive is waiting on the queue.
    pub fn has_waiting_receives(&self, queue: QueueId) -> bool {
        self.waiting.count(queue) > 0
    }

    /// Whether any sender is waiting for capacity.
    pub fn has_waiting_senders(&self) -> bool {
        self.capacity.waiting() > 0
    }
}
